//! Decides whether an unknown caller is a member. The caller may have joined while this node was offline.
//!
//! This node asks the other members only while it has no leader, and about one caller at a time, so that
//! non-members cannot generate much load.
//!
//! Another member *vouches* for the caller if its list of members has the caller's id and name. The caller
//! then counts as *confirmed*.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;

use super::{Members, MembersReply, MembersRequest};
use crate::connection::Connection;
use crate::wire::{Request, Response};

impl Members {
    /// Asks the other members about an unknown caller. Returns true if any lists a member with this id and
    /// name.
    pub(crate) async fn is_confirmed_member(&self, node: u64, name: &str) -> bool {
        let has_leader = self.hears_leader();
        // The lock is held while the other members are asked. Do not wait for it: a member that this node is
        // asking may not know this node either, and call back to ask about it. Each would then wait for the
        // other.
        let Ok(mut confirmed) = self.confirmed_callers.try_lock() else { return false };

        let claim = (node, name.to_owned());
        // Accept a confirmed caller even if this node now hears a leader. The caller may be that leader: it
        // opens several links, and its first one gives this node leader contact before the log has told this
        // node who the caller is.
        if confirmed.contains(&claim) {
            return true;
        }
        // With a leader, this node learns of new members from the log.
        if has_leader {
            return false;
        }

        let metrics = self.raft.metrics().borrow_watched().clone();
        let others = metrics.membership_config.nodes().filter(|(id, _)| ![self.id(), node].contains(id));
        let asks = others.map(|(id, address)| async {
            let mut connection = Connection::new(self.connector.clone(), *id, address.clone());
            match connection
                .call(&Request::Members(MembersRequest::List), self.connector.connect_timeout)
                .await
            {
                Ok(Response::Members(MembersReply::Members(members))) => {
                    members.iter().any(|member| member.id.0 == node && member.name == name && !member.leaving)
                }
                _ => false,
            }
        });

        // One confirmation is enough, because the other members may be offline.
        let vouched = asks.collect::<FuturesUnordered<_>>().any(std::future::ready).await;
        if vouched {
            confirmed.insert(claim);
        }

        tracing::info!(name, vouched, "checked an unknown caller that claims to be a member");
        vouched
    }
}
