//! Compares the attempts that nodes report in heartbeats with the state, to resend lost requests and to
//! withdraw unacknowledged placements.
//!
//! Placements are withdrawn only from nodes that send heartbeats. Those of a silent node are lost, like its
//! other attempts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use domain::{AttemptId, BootId, Fence, HeldAttempt, JobState, NodeId};

#[derive(Debug, Clone)]
pub struct Heartbeat {
    pub node: NodeId,
    pub boot: BootId,
    /// The arrival time on the leader's monotonic clock.
    pub received_at: Duration,
    pub holdings: Vec<HeldAttempt>,
    /// The number of free slots on the node.
    pub slots: u16,
}

/// What a node must do to agree with the state. Idempotent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Correction {
    Start(AttemptId, Fence),
    Cancel(AttemptId, Fence),
}

fn attempt_of(holding: &HeldAttempt) -> AttemptId {
    AttemptId { job: holding.job, number: holding.number }
}

impl Heartbeat {
    /// Returns the start and cancel requests that bring the node in line with the state. Earlier requests may
    /// have been lost.
    #[must_use]
    pub fn corrections(&self, state: &ClusterState) -> Vec<Correction> {
        let cancel = |holding: &HeldAttempt| Correction::Cancel(attempt_of(holding), holding.fence);
        let mut corrections = Vec::new();
        let mut unwanted = self.holdings.clone();
        for (holding, must_stop) in state.expected_attempts(self.node) {
            unwanted.retain(|held| *held != holding);
            if must_stop {
                corrections.push(cancel(&holding));
            } else if !self.holdings.contains(&holding) {
                corrections.push(Correction::Start(attempt_of(&holding), holding.fence));
            }
        }
        corrections.extend(unwanted.iter().map(cancel));
        corrections
    }
}

/// Placements that are missing from their node's heartbeats, each with the time it was first missed.
#[derive(Debug, Default)]
pub struct UnacknowledgedPlacements(BTreeMap<(AttemptId, Fence, BootId), Duration>);

impl UnacknowledgedPlacements {
    /// Compares the state with the last heartbeats. Returns the placements to take back: those missing from a
    /// heartbeat that arrived at least `acknowledge` after the placement was first found missing.
    pub fn find_overdue(
        &mut self,
        now: Duration,
        acknowledge: Duration,
        state: &ClusterState,
        heartbeats: &[Arc<Heartbeat>],
    ) -> Vec<(NodeId, AttemptId, Fence)> {
        let mut still = BTreeMap::new();
        let mut late = Vec::new();
        for Heartbeat { node, boot, received_at: heard, holdings, .. } in heartbeats.iter().map(Arc::as_ref) {
            for (id, job) in state.held_jobs(*node).filter(|(_, job)| job.state == JobState::Placed) {
                if holdings.contains(&HeldAttempt { job: id, number: job.attempts, fence: job.fence }) {
                    continue;
                }
                let key = (job.attempt_id(id), job.fence, *boot);
                let since = self.0.get(&key).copied().unwrap_or(now);
                still.insert(key, since);
                if *heard >= since + acknowledge {
                    late.push((*node, job.attempt_id(id), job.fence));
                }
            }
        }
        self.0 = still;
        late
    }
}
