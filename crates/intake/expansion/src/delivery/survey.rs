//! Finds out what the workflows of a commit need, also for a repository that is not registered yet.

use std::sync::Arc;

use domain::RepoId;
use git::{Mirrors, Source};
use tokio::runtime::Handle;
use workflow::local_directory;

use super::WorkflowSources;
use crate::isolation;
use crate::isolation::tasks::{Repository, Survey, SurveyedWorkflow};

#[derive(Debug, thiserror::Error)]
pub enum SurveyError {
    #[error("cannot fetch the workflow files: {0}")]
    Git(#[from] git::Error),
    #[error("cannot read the workflow files: {0}")]
    Isolation(#[from] isolation::Error),
}

impl WorkflowSources {
    /// # Errors
    /// The commit cannot be fetched, or its files exhaust the child process.
    pub async fn survey(&self, source: &Source) -> Result<Vec<SurveyedWorkflow>, SurveyError> {
        self.mirrors.run_operation(|| self.fetch_and_survey(source)).await
    }

    async fn fetch_and_survey(&self, source: &Source) -> Result<Vec<SurveyedWorkflow>, SurveyError> {
        let commit = self.mirrors.ensure_commit(source).await?.commit;
        let (files, _reservation) = self.read_workflows(source.repo, &commit).await?;
        let own =
            OwnFiles { mirrors: self.mirrors.clone(), repo: source.repo, commit, runtime: Handle::current() };
        Ok(self.isolation.run(Survey { files }, Arc::new(own)).await?)
    }
}

/// The files of one commit. Like `lint`, it knows the actions of other repositories only by name.
struct OwnFiles {
    mirrors: Mirrors,
    repo: RepoId,
    commit: String,
    runtime: Handle,
}

impl workflow::model::Files for OwnFiles {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        self.runtime
            .block_on(self.mirrors.read_file(self.repo, &self.commit, &local_directory(uses)?))
            .ok()?
    }
}

impl Repository for OwnFiles {
    fn changed(&self) -> Option<Vec<String>> {
        None
    }
}
