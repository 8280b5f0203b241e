//! What the expansions of a node share.

use std::sync::Arc;

use domain::RepoId;
use git::{Error, Mirrors};

use super::capacity::{Reservation, Room};
use crate::isolation::Isolation;
use crate::isolation::tasks::WorkflowFiles;
use crate::published::Rules;

/// Where workflow files are read from, and where they are parsed.
#[derive(Debug, Clone)]
pub struct Sources {
    pub(super) mirrors: Mirrors,
    /// Which actions of other repositories may be used.
    pub(super) rules: Arc<Rules>,
    pub(super) isolation: Isolation,
    pub(super) room: Arc<Room>,
}

impl Sources {
    #[must_use]
    pub fn new(mirrors: Mirrors, rules: Arc<Rules>, isolation: Isolation) -> Self {
        Self { mirrors, rules, isolation, room: Arc::default() }
    }

    /// Reads the workflow files of a commit once there is room. They keep their room until the reservation is dropped.
    pub(super) async fn workflows(
        &self,
        repo: RepoId,
        commit: &str,
    ) -> Result<(WorkflowFiles, Reservation), Error> {
        let most = self.room.reserve(repo).await;
        let files = self.mirrors.read_workflows(repo, commit).await?;
        let bytes = files.iter().map(|(_, bytes)| bytes.len()).sum();
        Ok((files.into(), most.reduced_to(bytes)))
    }
}
