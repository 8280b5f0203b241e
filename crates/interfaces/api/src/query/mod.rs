//! The query layer. Handlers and pages read the replicated state only through [`Queries`], so this is the one
//! place that decides what a caller may see.
//!
//! Queries that find or list repositories, deliveries, runs, jobs and attempts leave out what the caller may not
//! see. Queries for details, such as a repository's variables, take an id or a record that one of those returned.
//!
//! The state lacks old runs, so [`Queries`] has no finished run, and none of its jobs or deliveries. [`Runs`] finds them.

mod migrations;
mod network_lists;
mod open_work;
mod origins;
mod personal;
mod records;
mod reviews;
pub(crate) mod runs;
mod sessions;
mod store;
mod stored_settings;
mod teams;
mod usage;
mod views;

use std::sync::Arc;

use clock::now;
use cluster_state::{ClusterState, Permissions};
use domain::{LogIndex, Reply, Right, RunId, Subject, TokenId};
use state_machine::{Apply, Command, Entry};
use tokio::sync::Semaphore;

use crate::problem::Problem;
pub use history::{Condition, RunSearch};
pub(crate) use runs::{Checks, HostSearch, WantedArtifact, awaits_own_result};
pub use runs::{
    DefaultBranch, EnvironmentState, Named, PullRequestHistory, RedWorkflow, RefHead, RunList, RunQueries,
    Runs, WorkflowStatus,
};
pub use store::ApiStore;

/// One snapshot of the replicated state, as one caller sees it. Cheap to clone.
#[derive(Clone)]
pub struct Queries {
    state: Arc<ClusterState>,
    /// The caller's token. `None` for a request without a token, such as a webhook.
    viewer: Option<TokenId>,
    permissions: Permissions,
}

impl Queries {
    /// Takes the token's permissions from `state`. Streams call this for each state that they read.
    #[doc(hidden)]
    pub fn new(state: Arc<ClusterState>, viewer: Option<TokenId>) -> Self {
        // A token that was revoked during its request sees only what is public.
        let of_token = |id| state.permissions(id, now()).unwrap_or_else(|_| Permissions::nothing());
        let permissions = viewer.map_or(Permissions::EVERYTHING, of_token);
        Self::with_permissions(state, viewer, permissions)
    }

    pub(crate) fn with_permissions(
        state: Arc<ClusterState>,
        viewer: Option<TokenId>,
        permissions: Permissions,
    ) -> Self {
        Self { state, viewer, permissions }
    }

    /// Returns whether the caller may see a subject. Every query about a repository's data must ask this.
    pub fn can_see(&self, subject: Subject) -> bool {
        self.has_right(Right::Read, subject) || self.state.is_public(subject)
    }

    /// Returns whether the caller's token or roles give a right. That a repository is public gives none.
    pub fn has_right(&self, right: Right, subject: Subject) -> bool {
        self.state.right_for(&self.permissions, subject) >= Some(right)
    }

    /// Fails with 403 unless the caller has the right for the subject.
    pub fn require(&self, needed: Right, subject: Subject) -> Result<(), Problem> {
        self.state
            .allows(&self.permissions, needed, subject)
            .map_err(|denial| crate::auth::forbidden(denial, subject))
    }

    /// Returns what a command of the caller would be answered with, and the state after it. Changes nothing.
    fn try_command(&self, index: LogIndex, command: Command) -> (Reply, ClusterState) {
        let mut after = ClusterState::clone(&self.state);
        let entry = Entry { by: self.viewer.into(), ..Entry::new(after.now, command) };
        (after.apply(index, &entry).0, after)
    }

    /// Names the protections that a command of the caller would lift as the log's entry `index`.
    pub(crate) fn lifted_protections(&self, index: LogIndex, command: Command) -> Vec<String> {
        cluster_state::lifted_protections(&self.state, &self.try_command(index, command).1)
    }

    /// Returns whether the caller has a right for all repositories whose names begin with `prefix`.
    pub fn has_right_for_prefix(&self, right: Right, prefix: &str) -> bool {
        self.permissions.right_for_prefix(prefix) >= Some(right)
    }

    pub fn sees_everything(&self) -> bool {
        self.permissions.sees_everything()
    }

    fn can_see_run(&self, run: RunId) -> bool {
        self.can_see(Subject::Run(run))
    }

    /// Runs an expensive query, such as a full table scan, on a blocking thread.
    pub async fn scan<T: Send + 'static>(
        &self,
        search: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T, Problem> {
        // Limit concurrent scans. Anyone can request badges, and their scans must not use up the blocking
        // threads that also read logs.
        static SCAN_PERMITS: Semaphore = Semaphore::const_new(2);
        let queries = self.clone();
        let permit = SCAN_PERMITS.acquire().await.map_err(Problem::internal)?;
        let search = move || {
            let _permit = permit;
            Ok(search(&queries))
        };
        traced::blocking(search).await.map_err(Problem::internal)
    }
}
