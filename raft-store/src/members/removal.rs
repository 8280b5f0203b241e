//! Detects that this node was removed from the cluster. The node checks its replicated state, and asks the
//! other members when it no longer hears from a leader. That request also announces the node's current
//! address, so that the cluster can find a node that moved.

use std::sync::Arc;
use std::time::Duration;

use domain::NodeId;

use super::messages::MembershipStatus;
use super::{Members, MembersReply, MembersRequest};
use crate::types::NodeAddress;
use crate::wire::{self, Request, Response};

/// A node counts as cut off after this many election timeouts without contact.
const CUT_OFF_ELECTION_TIMEOUTS: u32 = 4;

/// Tells the process that this node was removed from its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemovalNotice {
    /// The removed node's id, which can never be used again.
    pub node: NodeId,
    /// The removed node's name, which is free for reuse.
    pub name: String,
}

/// Runs until this node knows that it was removed.
pub(crate) async fn run(members: Arc<Members>) {
    // Always ask once at startup, to announce this node's address in case it changed.
    let mut asked = false;
    let mut applied = members.view.index();
    let (pause, mut leadership) = (members.silent_after(), members.leadership.clone());
    loop {
        if let Some(name) = members.removal_in_state() {
            return members.publish_removal(name);
        }
        // A leader without a quorum also counts as cut off. A later leader may have removed it, in which case
        // no member answers its Raft requests.
        let silent = members.is_cut_off();
        let belongs = members.raft.is_initialized().await.unwrap_or(false);
        if belongs && (silent || !asked) {
            asked = true;
            if let Some(name) = members.query_removal().await {
                return members.publish_removal(name);
            }
        }
        let wait = async {
            // Check again after each applied entry, which may have removed this node. Wait one heartbeat
            // first, because the voter list is updated slightly later.
            let _ = applied.changed().await;
            tokio::time::sleep(members.timings.heartbeat).await;
        };
        tokio::select! {
            biased;
            () = wait => {}
            changed = leadership.changed() => if changed.is_err() {
                // Raft has stopped, so nothing will change any more.
                return;
            },
            () = tokio::time::sleep(pause) => {}
        }
    }
}

impl Members {
    pub(super) fn silent_after(&self) -> Duration {
        self.timings.election * CUT_OFF_ELECTION_TIMEOUTS
    }

    /// Whether this node has heard from neither a leader nor a majority of followers for a while.
    pub(super) fn is_cut_off(&self) -> bool {
        let limit = self.silent_after();
        self.leader_contact.borrow().elapsed() >= limit && !self.has_quorum_ack(limit)
    }

    /// Whether this node is the leader and a quorum has acknowledged it within the given time.
    pub(super) fn has_quorum_ack(&self, within: Duration) -> bool {
        let acknowledged =
            self.metrics().last_quorum_acked.map(|at| openraft::Instant::elapsed(&at.into_inner()));
        self.leadership.borrow().is_me && acknowledged.is_some_and(|ago| ago < within)
    }

    /// Returns this node's name if the state lists it as removed and it no longer votes. A removed node must
    /// keep running while it is still a voter.
    fn removal_in_state(&self) -> Option<String> {
        let state = self.view.current().state.clone();
        let removed = state.removed.get(&NodeId(self.id()))?;
        let votes = self.metrics().membership_config.voter_ids().any(|id| id == self.id());
        (!votes).then(|| removed.name.to_string())
    }

    fn publish_removal(&self, name: String) {
        self.removed.send_replace(Some(RemovalNotice { node: NodeId(self.id()), name }));
    }

    /// Asks all other members whether this node was removed. Returns its former name if any member says so.
    async fn query_removal(&self) -> Option<String> {
        let others: Vec<(u64, NodeAddress)> = self
            .metrics()
            .membership_config
            .nodes()
            .filter(|(id, _)| **id != self.id())
            .map(|(id, node)| (*id, node.clone()))
            .collect();
        let asks = others.into_iter().map(|(id, node)| self.query_removal_from(id, node));
        futures::future::join_all(asks).await.into_iter().flatten().next()
    }

    async fn query_removal_from(&self, id: u64, node: NodeAddress) -> Option<String> {
        let addr = self.caller.addresses.find(id).unwrap_or(node.cluster_addr);
        let limit = self.caller.connect_timeout;
        let ask = async {
            let mut link = self.caller.open(&addr, None).await?;
            let standing = MembersRequest::Standing { cluster_addr: self.me.cluster_addr.clone() };
            wire::send(&mut link.stream, &Request::Members(standing)).await?;
            wire::receive::<Response>(&mut link.stream).await
        };
        match tokio::time::timeout(limit, ask).await {
            Ok(Ok(Response::Members(MembersReply::Standing(MembershipStatus::Removed(name))))) => Some(name),
            Ok(Ok(_)) | Err(_) => None,
            Ok(Err(error)) => {
                tracing::debug!(node = node.name, %error, "failed to ask a member for this node's status");
                None
            }
        }
    }

    /// Returns the membership status of the authenticated caller `from`, and records a member's announced
    /// address.
    pub(super) fn membership_status(&self, from: u64, cluster_addr: &str) -> MembershipStatus {
        let state = self.view.current().state.clone();
        let metrics = self.metrics();
        let known = metrics.membership_config.membership().get_node(&from).is_some();
        let votes = metrics.membership_config.voter_ids().any(|id| id == from);
        match state.removed.get(&NodeId(from)) {
            Some(removed) if !votes => MembershipStatus::Removed(removed.name.to_string()),
            _ if known => {
                let fits = (1..=domain::limits::MAX_ADDRESS_BYTES).contains(&cluster_addr.len());
                if fits {
                    self.caller.addresses.announce(from, cluster_addr);
                }
                MembershipStatus::Member
            }
            _ => MembershipStatus::Unknown,
        }
    }
}
