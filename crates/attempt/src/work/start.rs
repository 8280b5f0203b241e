//! Asks the cluster, just before an attempt starts, whether the attempt still belongs to this node. The local
//! copy of the state may be stale.
//!
//! Once the cluster confirms, the placement cannot be withdrawn until the node's lease ends.

use domain::{AttemptId, AttemptReport, Fence, NodeId, Progress};
use expansion::clock;
use raft_store::replica::SharedReplica;

use crate::report::{ReportOutcome, report};

/// Asks the cluster for permission to start an attempt.
pub struct StartRequest {
    pub replica: SharedReplica,
    pub node: NodeId,
    pub attempt: AttemptId,
    pub fence: Fence,
}

impl StartRequest {
    /// Waits until the replicated state records the start. The error says why the attempt may not start.
    pub async fn confirm(&self) -> Result<(), String> {
        let what = Progress::Started { at: clock::now() };
        let started = AttemptReport { attempt: self.attempt, fence: self.fence, node: self.node, what };
        match report(&self.replica, started).await {
            ReportOutcome::Applied => Ok(()),
            ReportOutcome::Refused(refusal) => Err(format!("cannot start here any more: {refusal}")),
            ReportOutcome::TooLarge(why) => Err(why),
            // This process is stopping. The attempt continues after the restart.
            ReportOutcome::Stopped => std::future::pending().await,
        }
    }
}
