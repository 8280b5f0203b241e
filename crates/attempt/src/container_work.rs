//! Implements [`Work`] with the containers of an executor.

use std::sync::{Arc, OnceLock};

use containers::{Executor, ListedContainer};
use domain::limits::MAX_CONTENTS;
use domain::{AttemptId, Fence, JobId, NodeContents, RepoId, Run, ShellId};
use expansion::identity::Issuer;
use expansion::job_secrets::JobSecrets;
use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use futures::stream::BoxStream;
use git::Mirrors;
use replication::ClusterStorage;
use runner_image::RunnerImages;
use storage::traced::spawn_blocking;
use tokio_util::sync::CancellationToken;

use crate::disk::directories;
use crate::disk::guard::DiskGuard;
use crate::disk::trash::Trash;
use crate::github_app::App;
use crate::inputs::{secrets, tokens};
use crate::node::images::{self, PinnedImages};
use crate::node::options::{Options, Preparation, PublishedActions, SecretSource};
use crate::node::peer::{ForgeToken, PeerServices};
use crate::node::services::NodeServices;
use crate::node::toolkit;
use crate::prepared::activity::Activity;
use crate::prepared::engine_images::EngineImages;
use crate::prepared::spares::Spares;
use crate::prepared::warm::WarmContainers;
use crate::shells::registry::ShellRegistry;
use crate::shells::{InputResult, ShellEvent, ShellInput};
use crate::work::{AttemptResult, Survivor, SurvivorsError, Task, Work};
use crate::{running, spare_recipes};

/// Runs attempts in containers. Cheap to clone.
#[derive(Clone)]
pub struct ContainerWork(Arc<NodeServices>);

impl ContainerWork {
    #[must_use]
    pub fn new(
        options: Options,
        storage: ClusterStorage,
        executor: Arc<dyn Executor>,
        mirrors: Mirrors,
    ) -> Self {
        let trash = Arc::new(Trash::new(&options.attempts, options.budget));
        let Preparation { spares_bytes, warm_containers } = options.preparation;
        let min_free = storage.parts().blobs.reserve();
        let disk_guard =
            DiskGuard::new(options.name.clone(), options.attempts.clone(), min_free, Arc::clone(&executor));
        Self(Arc::new(NodeServices {
            activity: Activity::default(),
            spares: Spares::new(&options.attempts, spares_bytes, options.budget, Arc::clone(&trash)),
            warm: WarmContainers::new(&options.attempts, warm_containers, Arc::clone(&executor)),
            engine_images: EngineImages::default(),
            shells: ShellRegistry::default(),
            trash,
            disk_guard,
            pinned_images: PinnedImages::default(),
            options,
            replica: Arc::clone(&storage.parts().replica),
            executor,
            logs: storage.parts().logs.clone(),
            blobs: storage.parts().blobs.clone(),
            storage,
            mirrors,
            secrets: OnceLock::new(),
            published: OnceLock::new(),
            github_app: OnceLock::new(),
            issuer: OnceLock::new(),
            runner_images: OnceLock::new(),
            peer: OnceLock::new(),
        }))
    }

    /// Returns whether a disk that jobs write to has less than `raft.min_free_mib`, or too few inodes.
    #[must_use]
    pub fn lacks_disk_space(&self) -> bool {
        let min_free = self.0.blobs.reserve();
        self.0.disk_guard.spaces().any(|disk| disk.usable(min_free) < min_free)
    }

    /// Removes this node's networks, unless attempts are left for the next start to adopt.
    pub async fn remove_networks(&self) {
        if self.survivors().await.is_ok_and(|all| all.is_empty())
            && let Err(error) = self.0.executor.forget_slots(0).await
        {
            tracing::warn!(%error, "cannot remove this node's networks");
        }
    }

    /// Lets jobs use actions of other repositories. Only the first call has an effect.
    #[must_use]
    pub fn with_published_actions(self, published: PublishedActions) -> Self {
        self.0.published.get_or_init(|| published);
        self
    }

    /// Gives a runner image to jobs that name none. Only the first call has an effect.
    #[must_use]
    pub fn with_runner_images(self, images: RunnerImages) -> Self {
        self.0.runner_images.get_or_init(|| images);
        self
    }

    /// Gives jobs identity tokens. Only the first call has an effect.
    #[must_use]
    pub fn with_issuer(self, issuer: Issuer) -> Self {
        self.0.issuer.get_or_init(|| issuer);
        self
    }

    /// Gives jobs tokens of this GitHub App. Only the first call has an effect.
    #[must_use]
    pub fn with_github_app(self, app: App) -> Self {
        self.0.github_app.get_or_init(|| app);
        self
    }

    /// Sets the source of the jobs' secrets. Call once, before the first attempt. Without this call, jobs get
    /// no secrets.
    #[must_use]
    pub fn with_secrets(self, secrets: SecretSource) -> Self {
        let first = self.0.secrets.set(secrets).is_ok();
        debug_assert!(first, "secrets come from one place");
        self
    }

    /// Makes this a worker's. Only the first call has an effect.
    #[must_use]
    pub fn with_peer(self, peer: Arc<dyn PeerServices>) -> Self {
        self.0.peer.get_or_init(|| peer);
        self
    }
}

/// What a peer does for an attempt on a worker. The caller checks that it runs there.
impl ContainerWork {
    #[must_use]
    pub fn secrets(&self, job: JobId) -> JobSecrets {
        secrets::for_worker(&self.0, job)
    }

    pub async fn forge_token(&self, attempt: AttemptId) -> ForgeToken {
        tokens::create_forge_token(&self.0, attempt).await
    }

    pub fn revoke_forge_token(&self, token: &str) {
        self.0.github_app.get().inspect(|app| app.revoke(token));
    }

    pub async fn identity_token(
        &self,
        attempt: AttemptId,
        fence: Fence,
        audience: Option<String>,
    ) -> Result<String, String> {
        toolkit::identity_token(&self.0, attempt, fence, audience).await.map_err(|error| error.to_string())
    }

    #[must_use]
    pub fn limits(&self) -> job_services::Limits {
        toolkit::limits(&self.0)
    }
}

impl Work for ContainerWork {
    fn run(&self, task: Task) -> BoxFuture<'static, AttemptResult> {
        running::run(Arc::clone(&self.0), task).boxed()
    }

    fn survivors(&self) -> BoxFuture<'_, Result<Vec<Survivor>, SurvivorsError>> {
        survivors(&self.0).boxed()
    }

    fn clean(&self, attempt: AttemptId, fence: Fence) -> BoxFuture<'_, ()> {
        clean(&self.0, attempt, fence).boxed()
    }

    fn tidy(&self, slots: u16) -> BoxFuture<'_, ()> {
        tidy(&self.0, slots).boxed()
    }

    fn free_space(&self, stop: CancellationToken) -> BoxFuture<'_, ()> {
        let evicting = images::keep_within_budget(&*self.0.executor, &self.0.pinned_images);
        async move {
            tokio::join!(
                self.0.trash.keep_empty(stop.clone()),
                stop.run_until_cancelled(evicting),
                stop.run_until_cancelled(self.0.disk_guard.run().boxed())
            );
        }
        .boxed()
    }

    fn is_disk_low(&self) -> bool {
        self.0.disk_guard.spaces().any(|disk| self.0.options.budget.is_low(disk))
    }

    fn prepare_for_jobs(&self, stop: CancellationToken) -> BoxFuture<'_, ()> {
        let node = &self.0;
        let spares =
            node.spares.keep_prepared(&node.activity, |recipe, to| spare_recipes::prepare(node, recipe, to));
        let images = node.runner_images.get();
        let images =
            OptionFuture::from(images.map(|all| all.keep_current(|state| node.expects_runner_image(state))));
        async move {
            tokio::join!(
                stop.run_until_cancelled(spares),
                stop.run_until_cancelled(images),
                node.warm.keep_started(&node.activity, &stop)
            );
        }
        .boxed()
    }

    fn contents(&self) -> BoxFuture<'_, Option<NodeContents>> {
        contents(&self.0).boxed()
    }

    fn open_shell(&self, attempt: AttemptId, id: ShellId) -> BoxStream<'static, ShellEvent> {
        self.0.shells.open(Arc::clone(&self.0.replica), attempt, id)
    }

    fn write_to_shell(&self, id: ShellId, input: ShellInput) -> InputResult {
        self.0.shells.write(id, input)
    }
}

/// Lists the attempts that have a container or a prepared directory on this node.
async fn survivors(node: &NodeServices) -> Result<Vec<Survivor>, SurvivorsError> {
    let failed = |why: String| SurvivorsError { why };
    let containers = node.executor.list().await.map_err(|e| failed(e.to_string()))?;
    let of = |c: ListedContainer| Survivor { attempt: c.attempt, fence: c.fence, slot: c.slot };
    let mut found: Vec<_> = containers.into_iter().map(of).collect();
    let root = node.options.attempts.clone();
    let prepared = spawn_blocking(move || directories::list_prepared(&root)).await;
    let prepared = prepared.map_err(|e| failed(e.to_string()))?.map_err(|e| failed(e.to_string()))?;
    found.extend(prepared.into_iter().map(|(attempt, fence)| Survivor { attempt, fence, slot: None }));
    // Of two entries for the same attempt, keep the one with a slot.
    found.sort_by_key(|s| (s.attempt, s.fence, s.slot.is_none()));
    found.dedup_by_key(|s| (s.attempt, s.fence));
    Ok(found)
}

async fn clean(node: &NodeServices, attempt: AttemptId, fence: Fence) {
    node.remove_containers(attempt, fence).await;
    let directory = node.attempt_directory(attempt);
    let trash = Arc::clone(&node.trash);
    if node.peer.get().is_some() {
        // Revoking the token waits for a peer, and freeing space must not. `clear` reports what fails here.
        let (directory, trash) = (directory.clone(), Arc::clone(&trash));
        drop(spawn_blocking(move || directories::discard(&directory, fence, &trash)).await);
    }
    tokens::revoke(node, &directory).await;
    let removed = spawn_blocking(move || directories::clear(&directory, fence, &trash)).await;
    if !matches!(removed, Ok(Ok(()))) {
        tracing::warn!(%attempt, ?removed, "cannot remove the directories of an attempt");
    }
}

async fn tidy(node: &NodeServices, slots: u16) {
    if let Err(error) = node.executor.forget_slots(slots).await {
        tracing::warn!(%error, "cannot remove the networks of slots that no longer exist");
    }
    let Some(known) = node.repositories().await else { return };
    let used = |repo: RepoId| {
        // Read the state on each call, so that it is newer than the mirror being checked. A run can outlive
        // its repository.
        let state = node.replica.state();
        let of_it = |run: &Run| run.repo == Some(repo) && run.outcome.is_none();
        known.contains(&repo) || state.repos.contains(&repo) || state.runs.iter().any(|(_, run)| of_it(run))
    };
    if let Some(sidecars) = node.executor.sidecars()
        && let Err(error) = sidecars.forget_volumes(&used).await
    {
        tracing::warn!(%error, "cannot remove volumes of deleted repositories");
    }
    match node.mirrors.remove_unused(used).await {
        Ok(repos) if repos.is_empty() => {}
        Ok(repos) => tracing::info!(?repos, "removed mirrors of deleted repositories"),
        Err(error) => tracing::warn!(%error, "cannot remove mirrors of deleted repositories"),
    }
}

async fn contents(node: &NodeServices) -> Option<NodeContents> {
    let names = node.executor.images().await;
    let names = names.inspect_err(|error| tracing::debug!(%error, "cannot list images")).ok()?;
    let images = names.iter().filter_map(|name| workflow::image_hint(name)).take(MAX_CONTENTS).collect();
    let (repos, mirrors) = (node.repositories().await?, node.mirrors.clone());
    let sources = spawn_blocking(move || {
        repos.into_iter().filter(|id| mirrors.has_mirror(*id)).take(MAX_CONTENTS).collect()
    });
    Some(NodeContents { images, sources: sources.await.ok()? })
}
