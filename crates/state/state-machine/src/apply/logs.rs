//! Tracks each attempt's log from the placement until the log is sealed (compressed and final).

use cluster_state::ClusterState;
use domain::{AttemptId, CopyLocation, NodeId, Reply, SealedLog};
use serde::{Deserialize, Serialize};

use super::copies::use_blob;
use super::history::first_placement;
use super::members::removed_node_refusal;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Reports logs that were sealed after their attempts ended, for example because the attempts were lost.
/// Ignores open and unknown attempts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealLogs {
    /// The node that stores the sealed logs. It either ran the attempts or kept live copies of their logs.
    pub node: NodeId,
    /// An attempt's entry is None if the node ran the attempt but has no log of it.
    pub logs: Vec<(AttemptId, Option<SealedLog>)>,
}

impl ApplyCommand for SealLogs {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if context.state.removed.contains(&self.node) {
            return Err(removed_node_refusal(self.node, "sealing logs"));
        }
        for (attempt, log) in &self.logs {
            let state = &mut *context.state;
            let known = state.logs.get(attempt).copied();
            seal_log(state, *attempt, *log, self.node);
            if let Some(shorter) = known.filter(|known| state.logs.get(attempt) != Some(known)) {
                let used_from = first_placement(state, attempt.job.run).unwrap_or(0);
                state.keep_for_backups([shorter.blob.digest], used_from..context.fence.0);
            }
        }
        Ok(Reply::Done)
    }
}

/// Records a sealed log, unless a log at least as long is already recorded. A lost node may come back
/// with lines that the live copy never received.
pub(super) fn seal_log(state: &mut ClusterState, id: AttemptId, log: Option<SealedLog>, by: NodeId) {
    let Some(attempt) = state.attempt_with_log(id).filter(|attempt| attempt.outcome.is_some()) else {
        return;
    };
    if by == attempt.node || !state.is_peer(attempt.node) {
        state.open_logs.remove(&id);
    }
    let known = state.logs.get(&id).copied();
    let Some(log) = log.filter(|log| known.is_none_or(|known| known.frame_bytes < log.frame_bytes)) else {
        return;
    };
    use_blob(state, log.blob, by);
    if let Some(shorter) = state.logs.insert(id, log) {
        state.release_blob(shorter.blob);
    }
}

/// Assigns a node to keep the live copy of each open log that has no such node, or whose node is lost.
pub(super) fn replace_log_followers(state: &mut ClusterState) {
    for ((node, job), ()) in state.held.clone().iter() {
        let Some(id) = state.jobs.get(job).map(|record| record.attempt_id(*job)) else { continue };
        let Some(second) = state.open_logs.get(&id) else { continue };
        if !second.is_some_and(|second| state.is_live(CopyLocation::Node(second))) {
            state.open_logs.insert(id, state.log_follower(*node));
        }
    }
}

/// Marks a removed node's logs as final if they were sealed from a copy. The node cannot come back with
/// longer logs.
pub(super) fn close_logs_of(state: &mut ClusterState, node: NodeId) {
    for (id, _) in state.open_logs.clone().iter() {
        if state.logs.contains(id) && state.attempts.get(id).is_some_and(|attempt| attempt.node == node) {
            state.open_logs.remove(id);
        }
    }
}
