//! Asks the cluster, just before an attempt starts, whether the attempt still belongs to this node. The local
//! copy of the state may be stale.
//!
//! Once the cluster confirms, the placement cannot be withdrawn until the node's lease ends.

use domain::{AttemptId, Fence, NodeId, Refusal};
use raft_store::replica::SharedReplica;
use state_machine::{AttemptReport, Progress};

use crate::error::AttemptError;
use crate::report::{ReportOutcome, report};

/// Asks the cluster for permission to start an attempt.
pub struct StartRequest {
    pub replica: SharedReplica,
    pub node: NodeId,
    pub attempt: AttemptId,
    pub fence: Fence,
}

/// Why an attempt may not start on this node.
#[derive(Debug, thiserror::Error)]
pub enum StartRefused {
    #[error("cannot start here any more: {0}")]
    ByCluster(Refusal),
    #[error("{0}")]
    TooLarge(String),
}

impl From<StartRefused> for AttemptError {
    fn from(refused: StartRefused) -> Self {
        Self::node(refused)
    }
}

impl StartRequest {
    /// Waits until the replicated state records the start.
    pub async fn confirm(&self) -> Result<(), StartRefused> {
        let what = Progress::Started { at: clock::now() };
        let started = AttemptReport { attempt: self.attempt, fence: self.fence, node: self.node, what };
        match report(&self.replica, started).await {
            ReportOutcome::Applied => Ok(()),
            ReportOutcome::Refused(refusal) => Err(StartRefused::ByCluster(refusal)),
            ReportOutcome::TooLarge(why) => Err(StartRefused::TooLarge(why)),
            // This process is stopping. The attempt continues after the restart.
            ReportOutcome::Stopped => std::future::pending().await,
        }
    }
}
