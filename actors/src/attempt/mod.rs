//! Runs attempts: a container on an executor, with a workspace, a log and artifacts.
//!
//! The directory of an attempt has `fence` (names the attempt), `control/` (files between the node and the
//! container's init), `workspace/`, `permit`, `event.json`, `temp/`, `log`, during a checkout `staging/`, for
//! published actions `actions/` and `runtimes/`, for the job's Docker engine `engine/`, and for its cache and
//! artifact services `toolkit/`.
//! Only `log` remains after the attempt. The directories go to the trash, which is emptied in the background.
//! Must not depend on placements, leases or how results are reported.

mod begin;
mod control;
mod devices;
mod end;
mod engine;
mod folders;
mod follow;
mod given;
#[cfg(test)]
pub(crate) mod golden;
mod hashes;
mod host;
mod images;
mod kept;
mod late;
mod lead;
mod life;
mod lookups;
mod native;
mod pausing;
mod permit;
mod plan;
mod published;
mod services;
mod settings;
mod size;
mod tap;
mod token;
mod toolkit;
mod trash;
mod workspace;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use domain::limits::MAX_CONTENTS;
use domain::{
    AttemptId, ClusterState, Contents, Event, Fence, JobId, Labels, NodeId, NodeName, Policy, RepoId,
    RepoName, Run,
};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use crate::app::App;
use crate::published::Published;
use crate::replica::SharedReplica;
use crate::runner::work::{Finished, Survivor, SurvivorsError, Task, Work};
use crate::secrets::JobSecrets;
use containers::eviction::Budget;
use containers::{Executor, Found, FoundState, Part};
use copies::ClusterStorage;
pub use devices::DeviceKind;
use images::PinnedImages;
use sources::Mirrors;
use storage::artifacts::Limits;
use storage::blobs::Blobs;
use storage::caches;
use storage::logs::LogStore;
use trash::Trash;

#[derive(Debug, Clone)]
pub struct Options {
    pub node: NodeId,
    pub name: NodeName,
    /// Has one subdirectory per attempt. The same directory as in [`LogStore`].
    pub attempts: PathBuf,
    /// Says when the disk of `attempts` is low.
    pub budget: Budget,
    /// For jobs that name no image.
    pub default_image: String,
    /// Has a Docker engine, for jobs that get their own.
    pub engine_image: String,
    /// Images by label, for jobs that name no image.
    pub images: BTreeMap<String, String>,
    /// The devices that this node offers, by kind.
    pub devices: BTreeMap<Arc<str>, DeviceKind>,
    /// Time between TERM and KILL.
    pub grace: Duration,
    /// Maximum number of processes and threads of one attempt.
    pub pids: u32,
    /// Timeout for one run of git.
    pub git_timeout: Duration,
    /// Limits for the artifacts of one attempt.
    pub artifacts: Limits,
    /// Limit for the stored bytes of all artifacts of a repository.
    pub artifacts_quota: Option<u64>,
    /// Limits for one cache.
    pub cache: caches::Limits,
    /// Maximum total size of a repository's caches, in bytes.
    pub caches_bytes: u64,
    /// The API's public URL without a trailing slash. Empty if not configured.
    pub public_url: String,
}

impl Options {
    /// The image of a job that names none. What is set for its repository or labels comes before any default, and
    /// the queue's policy before this node's configuration. The policy is not for ad hoc jobs.
    fn image(&self, policy: &Policy, repo: Option<&RepoName>, labels: &Labels) -> String {
        let of_policy = repo.and_then(|repo| policy.machine(Some(repo), labels).image);
        let of_node = || labels.iter().find_map(|label| self.images.get(label)).map(String::as_str);
        let default = policy.machines.defaults.image.as_deref().filter(|_| repo.is_some());
        of_policy.as_deref().or_else(of_node).or(default).unwrap_or(&self.default_image).to_owned()
    }
}

/// Returns the secrets for a job of a repository whose run has this event.
pub type Secrets = Arc<dyn Fn(&ClusterState, (RepoId, JobId), &Event) -> JobSecrets + Send + Sync>;

#[derive(Clone)]
pub struct Containers(Arc<Parts>);

struct Parts {
    options: Options,
    replica: SharedReplica,
    executor: Arc<dyn Executor>,
    logs: LogStore,
    blobs: Blobs,
    storage: ClusterStorage,
    mirrors: Mirrors,
    trash: Arc<Trash>,
    pinned: PinnedImages,
    secrets: OnceLock<Secrets>,
    published: OnceLock<Published>,
    app: OnceLock<App>,
}

impl Containers {
    #[must_use]
    pub fn new(
        options: Options,
        storage: ClusterStorage,
        executor: Arc<dyn Executor>,
        mirrors: Mirrors,
    ) -> Self {
        Self(Arc::new(Parts {
            trash: Arc::new(Trash::new(&options.attempts, options.budget)),
            pinned: PinnedImages::default(),
            options,
            replica: Arc::clone(&storage.parts().replica),
            executor,
            logs: storage.parts().logs.clone(),
            blobs: storage.parts().blobs.clone(),
            storage,
            mirrors,
            secrets: OnceLock::new(),
            published: OnceLock::new(),
            app: OnceLock::new(),
        }))
    }

    /// Lets jobs use actions of other repositories. Only the first call has an effect.
    #[must_use]
    pub fn with_published(self, published: Published) -> Self {
        self.0.published.get_or_init(|| published);
        self
    }

    /// Gives jobs tokens of this GitHub App. Only the first call has an effect.
    #[must_use]
    pub fn with_app(self, app: App) -> Self {
        self.0.app.get_or_init(|| app);
        self
    }

    /// Sets where jobs get their secrets from. Call once, before the first attempt. Without it, jobs have no
    /// secrets.
    #[must_use]
    pub fn with_secrets(self, secrets: Secrets) -> Self {
        let first = self.0.secrets.set(secrets).is_ok();
        debug_assert!(first, "secrets come from one place");
        self
    }
}

impl Work for Containers {
    fn run(&self, task: Task) -> BoxFuture<'static, Finished> {
        toolkit::run(Arc::clone(&self.0), task).boxed()
    }

    fn survivors(&self) -> BoxFuture<'_, Result<Vec<Survivor>, SurvivorsError>> {
        self.0.survivors().boxed()
    }

    fn clean(&self, attempt: AttemptId, fence: Fence) -> BoxFuture<'_, ()> {
        self.0.clean(attempt, fence).boxed()
    }

    fn tidy(&self, slots: u16) -> BoxFuture<'_, ()> {
        self.0.tidy(slots).boxed()
    }

    fn free_space(&self, stop: CancellationToken) -> BoxFuture<'_, ()> {
        let evicting = images::keep_within_budget(&*self.0.executor, &self.0.pinned);
        async move {
            tokio::join!(self.0.trash.keep_empty(stop.clone()), stop.run_until_cancelled(evicting));
        }
        .boxed()
    }

    fn contents(&self) -> BoxFuture<'_, Option<Contents>> {
        self.0.contents().boxed()
    }
}

impl Parts {
    /// Attempts that have a container on this node, or a prepared directory without a container.
    async fn survivors(&self) -> Result<Vec<Survivor>, SurvivorsError> {
        let failed = |why: String| SurvivorsError { why };
        let containers = self.executor.list().await.map_err(|e| failed(e.to_string()))?;
        let of = |c: Found| Survivor { attempt: c.attempt, fence: c.fence, slot: c.slot };
        let mut found: Vec<_> = containers.into_iter().map(of).collect();
        let root = self.options.attempts.clone();
        let prepared = tokio::task::spawn_blocking(move || control::prepared(&root)).await;
        let prepared = prepared.map_err(|e| failed(e.to_string()))?.map_err(|e| failed(e.to_string()))?;
        found.extend(prepared.into_iter().map(|(attempt, fence)| Survivor { attempt, fence, slot: None }));
        // Of two entries for the same attempt, keep the one with a slot.
        found.sort_by_key(|s| (s.attempt, s.fence, s.slot.is_none()));
        found.dedup_by_key(|s| (s.attempt, s.fence));
        Ok(found)
    }

    /// The job's own container of an attempt with this fence.
    async fn container(&self, attempt: AttemptId, fence: Fence) -> Result<Option<Found>, containers::Error> {
        let all = self.executor.list().await?;
        let same =
            |found: &Found| found.attempt == attempt && found.fence == fence && found.part == Part::Job;
        let mut found = all.into_iter().find(same);
        // The engine goes on with a start that a killed process of this node has asked for.
        if let Some(found) = found.as_mut().filter(|found| found.state == FoundState::Created)
            && self.executor.has_started(&found.id).await?
        {
            found.state = FoundState::Running;
        }
        Ok(found)
    }

    /// Removes all containers of an attempt, including services and steps. Retries until the executor
    /// answers.
    async fn end_container(&self, attempt: AttemptId, fence: Fence) {
        while let Err(error) = self.try_to_end(attempt, fence, |_| true).await {
            tracing::warn!(%attempt, %error, "cannot remove the container of an attempt yet; its slot stays taken");
            tokio::time::sleep(life::RETRY).await;
        }
    }

    /// A stopped container that cannot be removed is harmless, and is left to the next start of this node.
    async fn try_to_end(
        &self,
        attempt: AttemptId,
        fence: Fence,
        which: impl Fn(&Part) -> bool,
    ) -> Result<(), containers::Error> {
        let mut all = self.executor.list().await?;
        // The job's container shares the network of its engine. Podman removes the engine only after it.
        all.sort_by_key(|found| found.part == Part::Engine);
        let same = |found: &Found| found.attempt == attempt && found.fence == fence && which(&found.part);
        for found in all.into_iter().filter(same) {
            if found.part == Part::Engine && found.state == FoundState::Running {
                self.give_back(&found.id).await;
            }
            if found.part == Part::Engine && !which(&Part::Job) {
                self.executor.stop(&found.id, Duration::ZERO).await?;
                continue;
            }
            match self.executor.remove(&found.id).await {
                Err(error) if found.state == FoundState::Running => return Err(error),
                Err(error @ containers::Error::Unreachable(_)) => return Err(error),
                Err(error) => {
                    tracing::warn!(%attempt, %error, "cannot remove a stopped container; retrying at the next start of this node");
                }
                Ok(()) => {}
            }
        }
        Ok(())
    }

    async fn clean(&self, attempt: AttemptId, fence: Fence) {
        self.end_container(attempt, fence).await;
        let directory = self.directory(attempt);
        self.end_token(&directory).await;
        let trash = Arc::clone(&self.trash);
        let removed = tokio::task::spawn_blocking(move || control::clear(&directory, fence, &trash)).await;
        if !matches!(removed, Ok(Ok(()))) {
            tracing::warn!(%attempt, ?removed, "cannot remove the directories of an attempt");
        }
    }

    async fn tidy(&self, slots: u16) {
        if let Err(error) = self.executor.forget_slots(slots).await {
            tracing::warn!(%error, "cannot remove the networks of slots that no longer exist");
        }
        let used = |repo: RepoId| {
            // Read the state now: it is newer than any mirror. A run can outlive its repository.
            let state = self.replica.state();
            let of_it = |run: &Run| run.repo == Some(repo) && run.outcome.is_none();
            state.repos.contains(&repo) || state.runs.iter().any(|(_, run)| of_it(run))
        };
        if let Some(beside) = self.executor.beside()
            && let Err(error) = beside.forget_volumes(&used).await
        {
            tracing::warn!(%error, "cannot remove volumes of deleted repositories");
        }
        match self.mirrors.forget(used).await {
            Ok(repos) if repos.is_empty() => {}
            Ok(repos) => tracing::info!(?repos, "removed mirrors of deleted repositories"),
            Err(error) => tracing::warn!(%error, "cannot remove mirrors of deleted repositories"),
        }
    }

    async fn contents(&self) -> Option<Contents> {
        let names = self.executor.images().await;
        let names = names.inspect_err(|error| tracing::debug!(%error, "cannot list images")).ok()?;
        let images = names.iter().filter_map(|name| workflow::image_hint(name)).take(MAX_CONTENTS).collect();
        let (state, mirrors) = (self.replica.state(), self.mirrors.clone());
        let sources = tokio::task::spawn_blocking(move || {
            state.repos.iter().map(|(id, _)| *id).filter(|id| mirrors.has(*id)).take(MAX_CONTENTS).collect()
        });
        Some(Contents { images, sources: sources.await.ok()? })
    }

    fn directory(&self, attempt: AttemptId) -> PathBuf {
        self.logs.attempt_dir(attempt)
    }

    /// The path at which the job sees a directory of this machine.
    fn seen(&self, directory: &Path, inside: &str) -> String {
        self.executor.seen(directory, inside).to_string_lossy().into_owned()
    }
}
