//! What the leader's children share during one term.

use std::sync::Arc;

use cluster_state::ClusterState;
use common::tasks::{Task, TaskBoard};
use domain::{Reply, Repo, RepoId};
use forge_sync::Connector;
use replication::ClusterStorage;
use state_machine::Command;

use super::options::Options;
use crate::gateway::Gateway;
use crate::queue::granted_leases::Leases;
use crate::replica::{ProposeError, SharedReplica};

/// The handles and options that all of the leader's children share.
#[derive(Clone)]
pub(crate) struct LeaderContext {
    pub(crate) replica: SharedReplica,
    pub(crate) storage: ClusterStorage,
    pub(crate) gateway: Gateway,
    pub(crate) options: Options,
    pub(crate) leases: Arc<Leases>,
    /// Shared, so that a forge's rate limit holds for all children together.
    pub(crate) connector: Connector,
}

impl LeaderContext {
    /// Returns the board on which each task records its last result, for the health checks.
    pub(crate) fn tasks(&self) -> &TaskBoard {
        &self.storage.parts().tasks
    }

    /// Proposes a command, and records the result for the health checks under `task`. A refusal counts as a
    /// success: it only means that the state has changed since the caller read it.
    pub(crate) async fn propose(&self, task: Task, command: Command) -> Result<Reply, ProposeError> {
        let proposed = self.replica.propose(command).await;
        self.tasks().record(task, &proposed);
        proposed
    }

    /// Makes the health checks forget the failures of `task` for the repositories that it no longer handles.
    /// Only a success for the same repository ends a failure, so these failures would stay for ever.
    ///
    /// `is_handled` says whether the task still works on a repository. A removed repository is never handled.
    pub(crate) fn forget_repo_failures_unless(
        &self,
        task: Task,
        is_handled: impl Fn(&ClusterState, RepoId, &Repo) -> bool,
    ) {
        let state = self.replica.state();
        self.tasks().retain_subjects(task, |name| {
            let found = name.parse().ok().and_then(|name| state.find_repo(&name));
            found.is_some_and(|(id, repo)| is_handled(&state, id, repo))
        });
    }

    /// Returns the settings for commit statuses and notifications, including the cluster's public URL.
    pub(crate) fn notify_settings(&self) -> notify::Settings {
        self.options.outbox.with_cluster_settings(&self.replica.state())
    }
}
