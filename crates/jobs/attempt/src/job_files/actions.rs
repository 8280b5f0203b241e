//! Gives a running job the files of an action.

use domain::ActionSource;
use git::ActionRepository;

use super::JobFiles;
use crate::disk::directories::AttemptDirectory;
use crate::machine::files::{CopyMode, TreeCopy};

impl JobFiles {
    /// Leaves an action alone that the job has already, because a background step may be using it.
    pub(crate) async fn add_action(
        &self,
        repository: &ActionRepository,
        source: &ActionSource,
    ) -> Result<(), git::Error> {
        let from = self.directories.actions.join(source.directory());
        if tokio::fs::symlink_metadata(&from).await.is_err() {
            Box::pin(self.extract_action(repository, source)).await?;
        }
        let to = format!("{}/{}", self.layout.actions, source.directory()).into();
        let sent =
            self.machine.send_tree(TreeCopy { from, to, mode: CopyMode::Once, write_guard: None }).await;
        let action = "send the action to the job's machine".to_owned();
        sent.map(drop).map_err(|source| git::Error::Io { action, source })
    }

    async fn extract_action(
        &self,
        repository: &ActionRepository,
        source: &ActionSource,
    ) -> Result<(), git::Error> {
        let AttemptDirectory { actions, staging, .. } = &self.directories;
        let mirrors = &self.node.mirrors;
        let directory = source.directory();
        let Some(containers) = self.machine.containers() else {
            return mirrors.extract_action(repository, &source.commit, &actions.join(directory), None).await;
        };
        // The action of a first step is looked up before the init has started.
        let owner = self.directories.owner().await.unwrap_or(containers.expected_owner());
        // The job can put links into `actions`, so the files are written elsewhere and then moved.
        mirrors
            .add_action(repository, &source.commit, &staging.join("action"), actions, &directory, owner)
            .await
    }
}
