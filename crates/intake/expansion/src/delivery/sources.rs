//! The resources that all expansions on a node share.

use std::sync::Arc;

use domain::RepoId;
use git::{Error, Mirrors};

use super::capacity::{ExpansionCapacity, Reservation};
use crate::isolation::Isolation;
use crate::isolation::tasks::WorkflowFiles;
use crate::published::ActionRules;

/// The git mirrors that workflow files are read from, and the child processes that parse them.
#[derive(Debug, Clone)]
pub struct WorkflowSources {
    pub(super) mirrors: Mirrors,
    /// Which actions of other repositories may be used.
    pub(super) rules: Arc<ActionRules>,
    pub(super) isolation: Isolation,
    pub(super) capacity: Arc<ExpansionCapacity>,
}

impl WorkflowSources {
    #[must_use]
    pub fn new(mirrors: Mirrors, rules: Arc<ActionRules>, isolation: Isolation) -> Self {
        Self { mirrors, rules, isolation, capacity: Arc::default() }
    }

    /// Waits for capacity, then reads a commit's workflow files. Keep the reservation until the files are
    /// dropped.
    pub(super) async fn read_workflows(
        &self,
        repo: RepoId,
        commit: &str,
    ) -> Result<(WorkflowFiles, Reservation), Error> {
        let reservation = self.capacity.reserve(repo).await;
        let files = self.mirrors.read_workflows(repo, commit).await?;
        let bytes = files.iter().map(|(_, bytes)| bytes.len()).sum();
        Ok((files.into(), reservation.reduced_to(bytes)))
    }
}
