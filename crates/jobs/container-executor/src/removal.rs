//! Finds and removes the containers of an attempt.

use std::time::Duration;

use common::tasks::Task;
use containers::{ContainerId, ContainerRole, ListedContainer, ListedState};
use domain::{AttemptId, Fence};

use super::ContainerExecutor;
use attempt::disk::directories::{AttemptDirectory, TEMP_MOUNT, WORKSPACE_PARENT_MOUNT};
use attempt::error::EXECUTOR_RETRY_DELAY;

impl ContainerExecutor {
    /// Finds the attempt's job container, ignoring its services and container steps.
    pub(super) async fn find_job_container(
        &self,
        attempt: AttemptId,
        fence: Fence,
    ) -> Result<Option<ListedContainer>, containers::Error> {
        let all = self.engine.list().await?;
        let same = |found: &ListedContainer| {
            found.attempt == attempt && found.fence == fence && found.part == ContainerRole::Job
        };
        let mut found = all.into_iter().find(same);
        // The engine may still be carrying out a start that this node requested before it was killed.
        if let Some(found) = found.as_mut().filter(|found| found.state == ListedState::Created)
            && self.engine.has_started(&found.id).await?
        {
            found.state = ListedState::Running;
        }
        Ok(found)
    }

    /// Removes all containers of an attempt, including services and steps. Retries until the engine
    /// answers.
    pub(super) async fn remove_containers(&self, attempt: AttemptId, fence: Fence) {
        self.remove_until_gone(attempt, fence, |_| true).await;
        // The attempt may have ended before it had a container.
        self.remove_memory_group(attempt).await;
    }

    async fn remove_memory_group(&self, attempt: AttemptId) {
        if let Some(memory) = self.engine.memory()
            && let Err(error) = memory.remove_group(attempt).await
        {
            tracing::warn!(%attempt, %error, "cannot remove the empty control group of an attempt");
        }
    }

    /// Stops or removes all of an attempt's containers except the job's own. Retries until the engine
    /// answers.
    pub(super) async fn remove_sidecars(&self, attempt: AttemptId, fence: Fence) {
        self.remove_until_gone(attempt, fence, |part| *part != ContainerRole::Job).await;
    }

    /// The attempt's slot stays taken meanwhile.
    async fn remove_until_gone(&self, attempt: AttemptId, fence: Fence, which: fn(&ContainerRole) -> bool) {
        let subject = format!("containers of {attempt}");
        while let Err(error) = self.try_remove_containers(attempt, fence, which).await {
            self.node.tasks().record_failure(Task::Cleanup, &subject, &error.to_string());
            tokio::time::sleep(EXECUTOR_RETRY_DELAY).await;
        }
        self.node.tasks().record_success(Task::Cleanup, &subject);
    }

    /// Tries once to remove the attempt's containers whose role matches `which`. A stopped container that
    /// cannot be removed is harmless, so it is left until the node's next start.
    pub(super) async fn try_remove_containers(
        &self,
        attempt: AttemptId,
        fence: Fence,
        which: impl Fn(&ContainerRole) -> bool,
    ) -> Result<(), containers::Error> {
        let mut all = self.engine.list().await?;
        // Podman removes a container together with those that share its network. So those go first, while an engine's
        // files can still be reclaimed.
        all.sort_by_key(|found| (found.part == ContainerRole::Engine, found.part == ContainerRole::Job));
        let same =
            |found: &ListedContainer| found.attempt == attempt && found.fence == fence && which(&found.part);
        all.retain(same);
        for found in &all {
            let is_engine = matches!(found.part, ContainerRole::Engine | ContainerRole::RootlessEngine);
            if is_engine && found.state == ListedState::Running {
                self.reclaim_engine_files(attempt, &found.id).await;
            }
            // Deleting an engine's layers takes long, so that waits until the job's result is reported.
            if is_engine && !which(&ContainerRole::Job) {
                self.engine.stop(&found.id, Duration::ZERO).await?;
                continue;
            }
            // Only its containers lead to the group, so one stays in case the node ends now.
            if which(&ContainerRole::Job) && all.last() == Some(found) {
                self.remove_memory_group(attempt).await;
            }
            match self.engine.remove(&found.id).await {
                Err(error) if found.state == ListedState::Running => return Err(error),
                Err(error @ containers::Error::Unreachable(_)) => return Err(error),
                Err(error) => {
                    let subject = format!("a stopped container of {attempt}");
                    self.node.tasks().record_failure(Task::Cleanup, &subject, &error.to_string());
                }
                Ok(()) => {}
            }
        }

        // A volume that is left goes when the node needs its space.
        if which(&ContainerRole::Job)
            && let Some(sidecars) = self.engine.sidecars()
            && let Err(error) = sidecars.remove_volumes_of(attempt).await
        {
            tracing::warn!(%attempt, %error, "cannot remove the volumes that an attempt's containers have shared");
        }
        Ok(())
    }

    /// Takes ownership of the files that the containers of a job's engine wrote, so that this process can delete
    /// them. Call this before the engine is removed.
    pub(super) async fn reclaim_engine_files(&self, attempt: AttemptId, engine: &ContainerId) {
        let Some(sidecars) = self.engine.sidecars() else { return };
        let directories = AttemptDirectory::new(self.node.attempt_directory(attempt));
        let workspace = super::mounts::workspace_for_reclaiming(&directories);

        if let Err(error) =
            sidecars.reclaim_ownership(engine, &[workspace, WORKSPACE_PARENT_MOUNT, TEMP_MOUNT]).await
        {
            tracing::warn!(id = engine.0, %error, "cannot take back the files of a job's Docker engine");
        }
    }
}
