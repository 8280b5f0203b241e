//! Decides whether an unknown caller belongs to the cluster: it may have joined while this node was away.
//!
//! Only a node that hears no leader asks the other members, and only one question at a time, so that
//! strangers cannot cause work.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;

use super::{Members, MembersReply, MembersRequest};
use crate::connection::Connection;
use crate::wire::{Request, Response};

impl Members {
    /// Asks the members that this node knows. True when one of them knows the caller by this id and name.
    pub(crate) async fn is_confirmed_member(&self, node: u64, name: &str) -> bool {
        let recent = self.timings.election;
        let has_leader = self.leader_contact.borrow().elapsed() < recent || self.has_quorum_ack(recent);
        // Do not wait: the member that is asked may not know this node either, and ask back.
        let Ok(mut known) = self.confirmed_callers.try_lock() else { return false };
        let caller = (node, name.to_owned());
        // A leader opens several links, and counts as a leader once the first of them is open.
        if known.contains(&caller) || has_leader {
            return known.contains(&caller);
        }
        let metrics = self.raft.metrics().borrow_watched().clone();
        let others = metrics.membership_config.nodes().filter(|(id, _)| ![self.id(), node].contains(id));
        let asks = others.map(|(id, address)| async {
            let mut connection = Connection::new(self.caller.clone(), *id, address.clone());
            match connection.call(&Request::Members(MembersRequest::List), self.caller.connect_timeout).await
            {
                Ok(Response::Members(MembersReply::Members(members))) => {
                    members.iter().any(|member| member.id.0 == node && member.name == name && !member.leaving)
                }
                _ => false,
            }
        });
        // One confirmation is enough, because other members may be away.
        let vouched = asks.collect::<FuturesUnordered<_>>().any(|knows| async move { knows }).await;
        if vouched {
            known.insert(caller);
        }
        tracing::info!(name, vouched, "checked an unknown caller that claims to be a member");
        vouched
    }
}
