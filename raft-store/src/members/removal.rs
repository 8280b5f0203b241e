//! Detects that this node was removed from the cluster, or is a copy. The node checks its replicated state,
//! and asks the other members at its start and when it no longer hears from a leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use domain::NodeId;

use super::Members;
use super::standing::Dismissal;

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

/// Runs until this node knows that it was removed, or is a copy.
pub(crate) async fn run(members: Arc<Members>) {
    match wait_for_dismissal(&members).await {
        Some(Dismissal::Removed(name)) => members.publish_removal(name),
        Some(Dismissal::Copy(first_addr)) => members.publish_copy(first_addr).await,
        None => {}
    }

    // `Store::ensure_first` must not wait for ever if no answer has decided it.
    members.processes.assume_first();
}

/// Returns None if Raft has stopped.
async fn wait_for_dismissal(members: &Members) -> Option<Dismissal> {
    // Always ask once at startup, to announce this node's address in case it changed.
    let mut must_announce = true;
    let mut learned_addresses = BTreeSet::new();
    let mut applied = members.view.index();
    let pause = members.silent_after();
    let mut leadership = members.leadership.clone();

    loop {
        if let Some(name) = members.removal_in_state() {
            return Some(Dismissal::Removed(name));
        }

        // A leader without a quorum also counts as cut off. A later leader may have removed it, in which case
        // no member answers its Raft requests.
        let is_cut_off = members.is_cut_off();
        let is_initialized = members.raft.is_initialized().await.unwrap_or(false);
        if is_initialized && (is_cut_off || must_announce) {
            must_announce = false;
            if let Some(dismissal) = members.ask_if_dismissed(&mut learned_addresses).await {
                return Some(dismissal);
            }
        }
        members.processes.assume_first();

        let next_entry = async {
            // Check again after each applied entry, which may have removed this node. Wait one heartbeat
            // first, because the voter list is updated slightly later.
            let _ = applied.changed().await;
            tokio::time::sleep(members.timings.heartbeat).await;
        };
        tokio::select! {
            biased;
            () = members.has_new_address.notified() => must_announce = true,
            () = next_entry => {}
            changed = leadership.changed() => if changed.is_err() {
                return None;
            },
            () = tokio::time::sleep(pause) => {}
        }
    }
}

impl Members {
    /// Returns how long a node may go without contact before it counts as cut off.
    pub(super) fn silent_after(&self) -> Duration {
        self.timings.election * CUT_OFF_ELECTION_TIMEOUTS
    }

    /// Whether this node has heard from neither a leader nor a majority of followers for a while.
    pub(super) fn is_cut_off(&self) -> bool {
        let limit = self.silent_after();
        self.leader_contact.borrow().elapsed() >= limit && !self.has_quorum_ack(limit)
    }

    /// Whether this node has heard from a leader, or has led a quorum itself, within the last election
    /// timeout.
    pub(super) fn hears_leader(&self) -> bool {
        let recent = self.timings.election;
        self.leader_contact.borrow().elapsed() < recent || self.has_quorum_ack(recent)
    }

    /// Whether this node is the leader and a quorum has acknowledged it within the given time.
    pub(super) fn has_quorum_ack(&self, within: Duration) -> bool {
        let since_ack =
            self.metrics().last_quorum_acked.map(|at| openraft::Instant::elapsed(&at.into_inner()));
        self.leadership.borrow().is_me && since_ack.is_some_and(|since_ack| since_ack < within)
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
}
