//! Finds out whether this process must end, which is called a *dismissal*. There are two reasons for one: the
//! node was removed from the cluster, or this process is a copy.
//!
//! Two processes can run as the same node, for example after its machine was cloned. The one that already
//! answers at the node's known address is the *first process*. The other one is a *copy*, and must end.
//!
//! The node looks for its removal in its own replicated state. It also asks the other members: at its start,
//! when one of them has a new address, and while it is cut off from the leader. The node's start waits in
//! `Store::ensure_first` for the outcome of the first such question.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use domain::NodeId;
use openraft::async_runtime::watch::WatchReceiver;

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

/// Waits for a dismissal, and publishes it so that the process ends.
pub(crate) async fn run(members: Arc<Members>) {
    match wait_for_dismissal(&members).await {
        Some(Dismissal::Removed(name)) => members.publish_removal(name),
        Some(Dismissal::Copy(first_addr)) => members.publish_copy(first_addr).await,
        None => {}
    }

    // A removal or the end of Raft can come before the start was allowed. `Store::ensure_first` would then
    // wait for ever.
    members.processes.allow_start_unless_copy();
}

/// Waits until this process must end, and returns why. Returns None if Raft stops before that.
async fn wait_for_dismissal(members: &Members) -> Option<Dismissal> {
    // Always ask once at startup, to announce this node's address in case it changed.
    let mut must_announce = true;
    // The members' addresses as the other members know them. Fetched only while this node is cut off.
    let mut addresses_from_others = BTreeSet::new();
    let mut applied = members.view.index();
    let check_interval = members.silent_after();
    let mut leadership = members.leadership.clone();

    loop {
        if let Some(name) = members.removal_in_state() {
            return Some(Dismissal::Removed(name));
        }

        // A node that is cut off may have been removed without receiving the entry that says so, and must
        // ask. This includes a leader without a quorum: if a later leader has removed it, no member answers
        // its Raft requests.
        let is_cut_off = members.is_cut_off();
        let is_initialized = members.raft.is_initialized().await.unwrap_or(false);
        if is_initialized && (is_cut_off || must_announce) {
            must_announce = false;
            if let Some(dismissal) = members.announce_and_ask_if_dismissed(&mut addresses_from_others).await {
                return Some(dismissal);
            }
        }

        // Nobody has called this process a copy, or the node has no cluster to ask yet.
        members.processes.allow_start_unless_copy();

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
            () = tokio::time::sleep(check_interval) => {}
        }
    }
}

impl Members {
    /// Returns how long a node may go without contact before it counts as cut off.
    pub(crate) fn silent_after(&self) -> Duration {
        self.timings.election * CUT_OFF_ELECTION_TIMEOUTS
    }

    /// Whether this node has heard from neither a leader nor a majority of followers for a while.
    pub(super) fn is_cut_off(&self) -> bool {
        let limit = self.silent_after();
        // A leader whose disk hangs cannot store its successor's term, so Raft still calls it the leader. What it
        // hears of that successor does not count.
        match self.time_since_quorum_ack() {
            Some(silence) => silence >= limit,
            None => self.leader_contact.borrow().elapsed() >= limit,
        }
    }

    /// Whether this node has heard from a leader, or has led a quorum itself, within the last election
    /// timeout.
    pub(super) fn hears_leader(&self) -> bool {
        let recent = self.timings.election;
        self.leader_contact.borrow().elapsed() < recent || self.has_quorum_ack(recent)
    }

    /// Whether this node is the leader and a quorum has acknowledged it within the given time.
    pub(super) fn has_quorum_ack(&self, within: Duration) -> bool {
        self.time_since_quorum_ack().is_some_and(|silence| silence < within)
    }

    /// Returns None unless this node is the leader, and a quorum has ever acknowledged it.
    fn time_since_quorum_ack(&self) -> Option<Duration> {
        let is_leader = self.leadership.borrow().is_me;
        let acked_at = self.raft.metrics().borrow_watched().last_quorum_acked.filter(|_| is_leader)?;
        Some(openraft::Instant::elapsed(&acked_at.into_inner()))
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
