//! The cluster as attempts see it.

use std::sync::Arc;

use cluster_state::JobView;
use domain::{LogIndex, Reply};
use raft_store::replica::{ProposeError, SharedReplica};
use state_machine::Command;
use tokio::sync::watch;

/// A replica that shows only what a worker has too. Ask [`super::peer::PeerServices`] for anything else.
#[derive(Clone)]
pub struct JobReplica(SharedReplica);

impl JobReplica {
    pub(crate) fn new(replica: SharedReplica) -> Self {
        Self(replica)
    }

    pub fn view(&self) -> Arc<JobView> {
        self.0.state()
    }

    pub(crate) async fn propose(&self, command: Command) -> Result<Reply, ProposeError> {
        self.0.propose(command).await
    }

    /// Watches the index of the last entry that has changed the view.
    pub(crate) fn applied(&self) -> watch::Receiver<LogIndex> {
        self.0.applied()
    }

    /// Waits until the view has everything that was committed before the call.
    pub(crate) async fn catch_up(&self) -> Result<(), ProposeError> {
        self.0.current().await
    }
}
