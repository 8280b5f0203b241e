//! What all attempts of a node share: executor, storage, mirrors and limits.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use containers::{ContainerId, ContainerRole, Device, Executor, ListedContainer, ListedState};
use domain::settings::{
    ARTIFACT_FILES, ARTIFACT_MIB, ARTIFACTS_REPOSITORY_MIB, CACHES_REPOSITORY_MIB, PUBLIC_URL,
};
use domain::{AttemptId, ClusterState, Event, Fence, JobId, Labels, NewDefault, Repo, RepoId, Resource};
use expansion::contexts::environment::WORKSPACE;
use expansion::identity::Issuer;
use git::Mirrors;
use raft_store::replica::SharedReplica;
use replication::ClusterStorage;
use runner_image::RunnerImages;
use storage::artifacts::Limits;
use storage::blobs::Blobs;
use storage::logs::LogStore;

use super::devices::DeviceError;
use super::images::PinnedImages;
use super::options::{BARE_IMAGE, Options, PublishedActions, SecretSource};
use super::peer::PeerServices;
use crate::disk::directories::{TEMP_MOUNT, WORKSPACE_PARENT_MOUNT};
use crate::disk::guard::DiskGuard;
use crate::disk::trash::Trash;
use crate::github_app::App;
use crate::prepared::activity::Activity;
use crate::prepared::engine_images::EngineImages;
use crate::prepared::spares::Spares;
use crate::prepared::warm::WarmContainers;
use crate::shells::registry::ShellRegistry;

/// The services that a node's attempts share. Limits agreed by the cluster override those in `options`.
pub(crate) struct NodeServices {
    pub(crate) options: Options,
    pub(crate) replica: SharedReplica,
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) logs: LogStore,
    pub(crate) blobs: Blobs,
    pub(crate) storage: ClusterStorage,
    pub(crate) mirrors: Mirrors,
    pub(crate) trash: Arc<Trash>,
    pub(crate) disk_guard: DiskGuard,
    pub(crate) pinned_images: PinnedImages,
    pub(crate) activity: Activity,
    pub(crate) spares: Spares,
    pub(crate) warm: WarmContainers,
    pub(crate) engine_images: EngineImages,
    pub(crate) shells: ShellRegistry,
    pub(crate) secrets: OnceLock<SecretSource>,
    pub(crate) published: OnceLock<PublishedActions>,
    pub(crate) github_app: OnceLock<App>,
    pub(crate) issuer: OnceLock<Issuer>,
    pub(crate) runner_images: OnceLock<RunnerImages>,
    /// Set on a worker.
    pub(crate) peer: OnceLock<Arc<dyn PeerServices>>,
}

impl NodeServices {
    pub(crate) fn issuer(&self) -> &Issuer {
        self.issuer.get_or_init(Issuer::default)
    }

    /// Returns the ids of all repositories. None if this is a worker, and its peer does not answer.
    pub(crate) async fn repositories(&self) -> Option<BTreeSet<RepoId>> {
        match self.peer.get() {
            Some(peer) => peer.repositories().await.ok(),
            None => Some(self.replica.state().repos.iter().map(|(id, _)| *id).collect()),
        }
    }

    /// Returns the image for a job that names none.
    pub(crate) fn image_for_job(&self, state: &ClusterState, repo: Option<&Repo>, labels: &Labels) -> String {
        let chosen = self.options.chosen_image(state.policy(), repo.map(|repo| &repo.name), labels);
        let has_runner_image = repo.is_some_and(|repo| repo.edition().has(NewDefault::RunnerImage));
        let images = self.runner_images.get().filter(|_| has_runner_image);
        chosen.or_else(|| Some(images?.image_for_labels(labels))).unwrap_or_else(|| BARE_IMAGE.to_owned())
    }

    /// Returns whether the next job for `ubuntu-latest` is likely to get a runner image here.
    pub(crate) fn expects_runner_image(&self, state: &ClusterState) -> bool {
        let has_slots = state.nodes.get(&self.options.node).is_some_and(|node| node.capacity.slots > 0);
        let policy = &state.policy().machines;
        let name = runner_image::DEFAULT_NAME;
        let is_chosen = self.options.default_image != BARE_IMAGE
            || self.options.images.contains_key(name)
            || policy
                .labels
                .get(name)
                .into_iter()
                .chain([&policy.defaults])
                .any(|machine| machine.image.is_some());
        has_slots && !is_chosen && state.edition().has(NewDefault::RunnerImage)
    }

    pub(crate) fn attempt_directory(&self, attempt: AttemptId) -> PathBuf {
        self.logs.attempt_dir(attempt)
    }

    /// Returns the path at which the job sees this machine's `directory`, which containers mount at `inside`.
    pub(crate) fn path_in_job(&self, directory: &Path, inside: &str) -> String {
        self.executor.path_in_job(directory, inside).to_string_lossy().into_owned()
    }

    pub(crate) fn artifact_limits(&self) -> Limits {
        let (state, own) = (self.replica.state(), self.options.artifacts);
        Limits {
            files: state.agreed_setting(&ARTIFACT_FILES).unwrap_or(own.files),
            bytes: state.agreed_setting(&ARTIFACT_MIB).map_or(own.bytes, |mib| mib << 20),
        }
    }

    pub(crate) fn artifacts_quota(&self) -> Option<u64> {
        let agreed = self.replica.state().agreed_setting(&ARTIFACTS_REPOSITORY_MIB);
        agreed.map_or(self.options.artifacts_quota, |mib| (mib > 0).then_some(mib << 20))
    }

    /// Returns a repository's cache quota in bytes. Uses the largest value that any member has configured,
    /// because caches over the quota are deleted.
    pub(crate) fn caches_quota(&self) -> u64 {
        self.options.caches_bytes.max(self.replica.state().largest_setting(&CACHES_REPOSITORY_MIB) << 20)
    }

    pub(crate) fn public_url(&self) -> String {
        self.replica.state().agreed_setting(&PUBLIC_URL).unwrap_or_else(|| self.options.public_url.clone())
    }

    pub(crate) fn devices(&self, job: JobId, event: &Event) -> Result<BTreeSet<Device>, DeviceError> {
        let find = |(kind, id): (Arc<str>, Arc<str>)| {
            let offered = self.options.devices.get(&kind);
            match offered.and_then(|offered| Some((offered.devices.get(&id)?, offered.forks))) {
                None => Err(DeviceError::Removed { kind, id }),
                Some((_, false)) if !event.may_use(Resource::Devices) => Err(DeviceError::Fork { kind }),
                Some((device, _)) => Ok(device.clone()),
            }
        };
        let state = self.replica.state();
        state.devices.get(&job).into_iter().flat_map(|all| all.iter().cloned()).map(find).collect()
    }

    /// Finds the attempt's job container, ignoring its services and container steps.
    pub(crate) async fn find_job_container(
        &self,
        attempt: AttemptId,
        fence: Fence,
    ) -> Result<Option<ListedContainer>, containers::Error> {
        let all = self.executor.list().await?;
        let same = |found: &ListedContainer| {
            found.attempt == attempt && found.fence == fence && found.part == ContainerRole::Job
        };
        let mut found = all.into_iter().find(same);
        // The engine may still be carrying out a start that this node requested before it was killed.
        if let Some(found) = found.as_mut().filter(|found| found.state == ListedState::Created)
            && self.executor.has_started(&found.id).await?
        {
            found.state = ListedState::Running;
        }
        Ok(found)
    }

    /// Removes all containers of an attempt, including services and steps. Retries until the executor
    /// answers.
    pub(crate) async fn remove_containers(&self, attempt: AttemptId, fence: Fence) {
        while let Err(error) = self.try_remove_containers(attempt, fence, |_| true).await {
            tracing::warn!(%attempt, %error, "cannot remove the container of an attempt yet; its slot stays taken");
            tokio::time::sleep(EXECUTOR_RETRY_DELAY).await;
        }
    }

    /// Stops or removes all of an attempt's containers except the job's own. Retries until the executor
    /// answers.
    pub(crate) async fn remove_sidecars(&self, attempt: AttemptId, fence: Fence) {
        while let Err(error) =
            self.try_remove_containers(attempt, fence, |part| *part != ContainerRole::Job).await
        {
            tracing::warn!(%attempt, %error, "cannot remove the services of an attempt yet; its slot stays taken");
            tokio::time::sleep(EXECUTOR_RETRY_DELAY).await;
        }
    }

    /// Tries once to remove the attempt's containers whose role matches `which`. A stopped container that
    /// cannot be removed is harmless, so it is left until the node's next start.
    pub(crate) async fn try_remove_containers(
        &self,
        attempt: AttemptId,
        fence: Fence,
        which: impl Fn(&ContainerRole) -> bool,
    ) -> Result<(), containers::Error> {
        let mut all = self.executor.list().await?;
        // Podman refuses to remove a container while another shares its network.
        all.sort_by_key(|found| (found.part == ContainerRole::Engine, found.part == ContainerRole::Job));
        let same =
            |found: &ListedContainer| found.attempt == attempt && found.fence == fence && which(&found.part);
        for found in all.into_iter().filter(same) {
            let is_engine = matches!(found.part, ContainerRole::Engine | ContainerRole::RootlessEngine);
            if is_engine && found.state == ListedState::Running {
                self.reclaim_engine_files(&found.id).await;
            }
            // Deleting an engine's layers takes long, so that waits until the job's result is reported.
            if is_engine && !which(&ContainerRole::Job) {
                self.executor.stop(&found.id, Duration::ZERO).await?;
                continue;
            }
            match self.executor.remove(&found.id).await {
                Err(error) if found.state == ListedState::Running => return Err(error),
                Err(error @ containers::Error::Unreachable(_)) => return Err(error),
                Err(error) => {
                    tracing::warn!(%attempt, %error, "cannot remove a stopped container; retrying at the next start of this node");
                }
                Ok(()) => {}
            }
        }
        Ok(())
    }

    /// Takes ownership of the files that the containers of a job's engine wrote, so that this process can delete
    /// them. Call this before the engine is removed.
    pub(crate) async fn reclaim_engine_files(&self, engine: &ContainerId) {
        let Some(sidecars) = self.executor.sidecars() else { return };
        if let Err(error) =
            sidecars.reclaim_ownership(engine, &[WORKSPACE, WORKSPACE_PARENT_MOUNT, TEMP_MOUNT]).await
        {
            tracing::warn!(id = engine.0, %error, "cannot take back the files of a job's Docker engine");
        }
    }
}

/// Delay before retrying a request that the executor did not answer.
pub(crate) const EXECUTOR_RETRY_DELAY: Duration = Duration::from_secs(1);
