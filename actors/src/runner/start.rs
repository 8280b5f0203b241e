//! Asks the cluster, just before an attempt starts, whether it still belongs to this node. The local copy of
//! the state may be out of date.
//!
//! Once the cluster agrees, the placement cannot be withdrawn. Only the end of the node's lease ends it.

use domain::{AttemptId, AttemptReport, Fence, NodeId, Progress};

use super::report::{Reported, report};
use crate::clock;
use crate::replica::SharedReplica;

/// The permission to start an attempt, which the work must ask for.
pub struct Start {
    pub replica: SharedReplica,
    pub node: NodeId,
    pub attempt: AttemptId,
    pub fence: Fence,
}

impl Start {
    /// Waits until the replicated state records the start. The error says why the attempt may not start.
    pub async fn permitted(&self) -> Result<(), String> {
        let what = Progress::Started { at: clock::now() };
        let started = AttemptReport { attempt: self.attempt, fence: self.fence, node: self.node, what };
        match report(&self.replica, started).await {
            Reported::Applied => Ok(()),
            Reported::Refused(refusal) => Err(format!("cannot start here any more: {refusal}")),
            Reported::Unacceptable(why) => Err(why),
            // This process is stopping. The attempt continues after the restart.
            Reported::Stopped => std::future::pending().await,
        }
    }
}
