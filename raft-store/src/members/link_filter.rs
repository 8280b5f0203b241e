//! Restricts non-Raft links to current members. These links carry no node id, so the peer is identified by
//! the name in its certificate.

use std::time::Duration;

use domain::NodeName;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use transport::{Link, LinkGuard, PeerName};

use super::Members;
use crate::store::{Store, upgrade};

/// How often open links are checked, so that links from removed members are closed.
const MEMBERSHIP_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Store {
    /// Filters incoming links, and passes on only those from members. A link is closed when its peer is
    /// removed.
    #[must_use]
    pub fn members_only(&self, mut incoming: mpsc::Receiver<Link>) -> mpsc::Receiver<Link> {
        let (accepted, links) = mpsc::channel(incoming.max_capacity());
        let weak_store = self.downgrade();
        let shutdown = self.shutdown_token();

        self.tasks().spawn(async move {
            // Dropping a guard closes its link.
            let mut open_links = Vec::<(PeerName, LinkGuard)>::new();
            // Links from unknown peers wait here while this node catches up with the leader. Those that turn
            // out to come from members enter the loop again.
            let mut rechecks = JoinSet::new();
            let mut check_interval = tokio::time::interval(MEMBERSHIP_CHECK_INTERVAL);

            loop {
                let mut link = tokio::select! {
                    biased;
                    () = shutdown.cancelled() => return,
                    link = incoming.recv() => match link {
                        Some(link) => link,
                        None => return,
                    },
                    Some(Ok(Some(link))) = rechecks.join_next() => link,
                    _ = check_interval.tick() => {
                        let Some(store) = upgrade(&weak_store) else { return };
                        let members = store.membership();
                        open_links.retain(|(peer, guard)| !guard.is_closed() && members.is_member_name(peer));
                        continue;
                    }
                };

                let Some(store) = upgrade(&weak_store) else { return };
                if !store.membership().is_member_name(&link.peer) {
                    rechecks.spawn(recheck_membership(store, link));
                    continue;
                }

                open_links.push((link.peer.clone(), link.stream.hold()));
                // Drop the link if the receiver is gone or its queue is full.
                drop(accepted.try_send(link));
            }
        });

        links
    }
}

/// Catches up with the leader, then returns the link if its peer is a member. The peer may have just joined.
async fn recheck_membership(store: Store, link: Link) -> Option<Link> {
    let caught_up = store.linearizable().await;
    if store.membership().is_member_name(&link.peer) {
        return Some(link);
    }

    let peer = &link.peer;
    let remote = &link.remote;
    match caught_up {
        Ok(_) => {
            tracing::warn!(%peer, %remote, "refused a link: its certificate names no member of this cluster")
        }
        Err(error) => {
            tracing::info!(
                %peer, %remote, %error,
                "refused a link: its certificate names no member known to this node"
            )
        }
    }
    None
}

impl Members {
    fn is_member_name(&self, peer: &PeerName) -> bool {
        let state = &self.view.current().state;
        let in_state = |name: NodeName| state.find_peer(&name).is_some();
        if peer.as_str().parse().is_ok_and(in_state) {
            return true;
        }

        // A founding node that has not registered yet appears only in Raft's membership.
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let mut nodes = metrics.membership_config.nodes();
        nodes.any(|(id, node)| node.name == peer.as_str() && !state.removed.contains(&domain::NodeId(*id)))
    }
}
