//! Implements [`Work`] with the machines of an executor.

// Proving that a future is `Send` takes a step for each type that it holds.
#![recursion_limit = "256"]

use std::sync::Arc;

use common::tasks;
use containers::ContainerEngine;
use domain::limits::MAX_CONTENTS;
use domain::{AttemptId, Fence, JobId, NodeContents, RepoId, Run, ShellId};
use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use futures::stream::BoxStream;
use git::Mirrors;
use replication::ClusterStorage;
use runner_image::RunnerImages;
use tokio_util::sync::CancellationToken;
use traced::spawn_blocking;

pub use agent_executor::DriverOptions;
use agent_executor::{AgentExecutor, AgentMachine};
use attempt::disk::directories;
use attempt::executor::MachineLifecycle;
use attempt::inputs::{guard_settings, tokens};
use attempt::node::options::{Options, PublishedActions};
use attempt::node::peer::PeerServices;
use attempt::node::services::NodeServices;
use attempt::node::{mirrors, toolkit};
use attempt::running;
use attempt::shells::{InputResult, ShellEvent, ShellInput};
use attempt::work::{AttemptResult, Survivor, SurvivorsError, Task, Work};
use container_executor::{ContainerExecutor, ContainerMachine};

/// Runs attempts in containers, or on a driver's machines. Cheap to clone.
#[derive(Clone)]
pub struct ContainerWork {
    node: Arc<NodeServices>,
    executor: Executor,
}

/// What a node runs its jobs with.
pub enum Backend {
    Engine(Arc<dyn ContainerEngine>),
    Driver(DriverOptions),
}

impl Backend {
    #[must_use]
    pub fn engine(&self) -> Option<&Arc<dyn ContainerEngine>> {
        match self {
            Self::Engine(engine) => Some(engine),
            Self::Driver(_) => None,
        }
    }
}

/// Gives attempts their machines.
#[derive(Clone)]
enum Executor {
    Containers(Arc<ContainerExecutor>),
    Agents(Arc<AgentExecutor>),
}

impl Executor {
    /// Returns the machine of an attempt. It need not exist yet, and this call does not create it.
    fn machine(&self, attempt: AttemptId, fence: Fence) -> Arc<dyn MachineLifecycle> {
        match self.clone() {
            Self::Containers(executor) => Arc::new(ContainerMachine::new(executor, attempt, fence)),
            Self::Agents(executor) => Arc::new(AgentMachine::new(executor, attempt, fence)),
        }
    }

    /// Only containers need upkeep between jobs: of images, networks, volumes, spares and warm containers.
    fn containers(&self) -> Option<&Arc<ContainerExecutor>> {
        match self {
            Self::Containers(executor) => Some(executor),
            Self::Agents(_) => None,
        }
    }
}

impl ContainerWork {
    #[must_use]
    pub fn new(
        options: Options,
        storage: ClusterStorage,
        backend: Backend,
        mirrors: Mirrors,
        peer: Arc<dyn PeerServices>,
    ) -> Self {
        let node = Arc::new(NodeServices::new(options, storage, backend.engine().cloned(), mirrors, peer));
        let executor = match backend {
            Backend::Engine(engine) => {
                Executor::Containers(Arc::new(ContainerExecutor::new(Arc::clone(&node), engine)))
            }
            Backend::Driver(driver) => {
                Executor::Agents(Arc::new(AgentExecutor::new(Arc::clone(&node), driver)))
            }
        };
        Self { node, executor }
    }

    /// Returns whether a disk that jobs write to has less than `raft.min_free_mib`, or too few inodes.
    #[must_use]
    pub fn lacks_disk_space(&self) -> bool {
        let min_free = self.node.blobs.reserve();
        self.node.disk_guard.spaces().any(|disk| disk.usable(min_free) < min_free)
    }

    /// Removes this node's networks, unless attempts are left for the next start to adopt.
    pub async fn remove_networks(&self) {
        if let Some(containers) = self.executor.containers()
            && self.survivors().await.is_ok_and(|all| all.is_empty())
            && let Err(error) = containers.engine.forget_slots(0).await
        {
            tracing::warn!(%error, "cannot remove this node's networks");
        }
    }

    /// Lets jobs use actions of other repositories. Only the first call has an effect.
    #[must_use]
    pub fn with_published_actions(self, published: PublishedActions) -> Self {
        self.node.published.get_or_init(|| published);
        self
    }

    /// Gives a runner image to jobs that name none. Only the first call has an effect.
    #[must_use]
    pub fn with_runner_images(self, images: RunnerImages) -> Self {
        self.node.runner_images.get_or_init(|| images);
        self
    }

    #[must_use]
    pub fn limits(&self) -> job_services::Limits {
        toolkit::limits(&self.node)
    }
}

impl Work for ContainerWork {
    fn run(&self, task: Task) -> BoxFuture<'static, AttemptResult> {
        let machine = self.executor.machine(task.attempt, task.fence);
        running::run(Arc::clone(&self.node), machine, task).boxed()
    }

    fn survivors(&self) -> BoxFuture<'_, Result<Vec<Survivor>, SurvivorsError>> {
        survivors(self).boxed()
    }

    fn clean(&self, attempt: AttemptId, fence: Fence) -> BoxFuture<'_, ()> {
        clean(self, attempt, fence).boxed()
    }

    fn tidy(&self, slots: u16) -> BoxFuture<'_, ()> {
        tidy(self, slots).boxed()
    }

    fn free_space(&self, stop: CancellationToken) -> BoxFuture<'_, ()> {
        let evicting = OptionFuture::from(self.executor.containers().map(|all| all.keep_within_budget()));
        async move {
            tokio::join!(
                self.node.trash.keep_empty(stop.clone(), self.node.tasks()),
                stop.run_until_cancelled(evicting),
                stop.run_until_cancelled(mirrors::keep_packed(&self.node).boxed()),
                stop.run_until_cancelled(mirrors::keep_within_budget(&self.node).boxed()),
                stop.run_until_cancelled(self.node.disk_guard.run().boxed())
            );
        }
        .boxed()
    }

    fn is_disk_low(&self) -> bool {
        self.node.disk_guard.spaces().any(|disk| self.node.options.budget.is_low(disk))
    }

    fn takes_restricted_jobs(&self) -> bool {
        self.executor
            .containers()
            .is_some_and(|all| guard_settings::takes_restricted_jobs(&self.node, &*all.engine))
    }

    fn prepare_for_jobs(&self, stop: CancellationToken) -> BoxFuture<'_, ()> {
        let node = &self.node;
        let images = node.runner_images.get();
        let images =
            OptionFuture::from(images.map(|all| all.keep_current(|state| node.expects_runner_image(state))));
        let machines = match self.executor.containers() {
            Some(containers) => Arc::clone(containers).keep_prepared(stop.clone()),
            None => stop.clone().cancelled_owned().boxed(),
        };
        async move {
            tokio::join!(stop.run_until_cancelled(images), machines);
        }
        .boxed()
    }

    fn prepared_slots(&self, job: JobId) -> Vec<u16> {
        self.executor.containers().map(|all| all.prepared_slots(job)).unwrap_or_default()
    }

    fn contents(&self) -> BoxFuture<'_, Option<NodeContents>> {
        contents(self).boxed()
    }

    fn open_shell(&self, attempt: AttemptId, id: ShellId) -> BoxStream<'static, ShellEvent> {
        self.node.shells.open(self.node.replica.clone(), attempt, id)
    }

    fn write_to_shell(&self, id: ShellId, input: ShellInput) -> InputResult {
        self.node.shells.write(id, input)
    }
}

/// Lists the attempts that have a container or a prepared directory on this node.
async fn survivors(
    ContainerWork { node, executor }: &ContainerWork,
) -> Result<Vec<Survivor>, SurvivorsError> {
    let mut found = match executor {
        Executor::Containers(containers) => containers.list().await.map_err(SurvivorsError::new)?,
        Executor::Agents(agents) => agents.list().await,
    };
    let root = node.options.attempts.clone();
    let prepared = spawn_blocking(move || directories::list_prepared(&root)).await;
    let prepared = prepared.map_err(SurvivorsError::new)?.map_err(SurvivorsError::new)?;
    found.extend(prepared.into_iter().map(|(attempt, fence)| Survivor { attempt, fence, slot: None }));
    // Of two entries for the same attempt, keep the one with a slot.
    found.sort_by_key(|s| (s.attempt, s.fence, s.slot.is_none()));
    found.dedup_by_key(|s| (s.attempt, s.fence));
    Ok(found)
}

async fn clean(work: &ContainerWork, attempt: AttemptId, fence: Fence) {
    let node = &work.node;
    if let Some(containers) = work.executor.containers() {
        containers.take_back_trees(attempt, fence).await;
    }
    work.executor.machine(attempt, fence).destroy().await;
    let directory = node.attempt_directory(attempt);
    let trash = Arc::clone(&node.trash);
    // Revoking the token may wait for a peer, and freeing space must not. `clear` reports what fails here.
    let discarded = spawn_blocking({
        let directory = directory.clone();
        let trash = Arc::clone(&trash);
        move || directories::discard(&directory, fence, &trash)
    });
    drop(discarded.await);
    tokens::revoke(node, &directory).await;
    let removed = spawn_blocking(move || directories::clear(&directory, fence, &trash)).await;
    let removed = removed.unwrap_or_else(|panic| Err(std::io::Error::other(panic)));
    node.tasks().record_for(tasks::Task::Cleanup, format!("directories of {attempt}"), &removed);
}

async fn tidy(ContainerWork { node, executor }: &ContainerWork, slots: u16) {
    if let Some(containers) = executor.containers() {
        let forgotten = containers.engine.forget_slots(slots).await;
        node.tasks().record_for(tasks::Task::Cleanup, "networks of former slots", &forgotten);
    }
    let Ok(known) = node.peer.repositories().await else { return };
    let used = |repo: RepoId| {
        // Read the state on each call, so that it is newer than the mirror being checked. A run can outlive
        // its repository.
        let state = node.replica.view();
        let of_it = |run: &Run| run.repo == Some(repo) && run.outcome.is_none();
        known.contains(&repo)
            || state.repos().contains(&repo)
            || state.runs().iter().any(|(_, run)| of_it(run))
    };
    if let Some(containers) = executor.containers() {
        let forgotten = containers.forget_repositories(&used).await;
        node.tasks().record_for(tasks::Task::Cleanup, "volumes of deleted repositories", &forgotten);
    }
    let removed = node.mirrors.remove_unused(used).await;
    node.tasks().record_for(tasks::Task::Cleanup, "mirrors of deleted repositories", &removed);
    if let Some(repos) = removed.ok().filter(|repos| !repos.is_empty()) {
        tracing::info!(?repos, "removed mirrors of deleted repositories");
    }
}

async fn contents(ContainerWork { node, executor }: &ContainerWork) -> Option<NodeContents> {
    let names = match executor.containers() {
        Some(containers) => containers.engine.images().await,
        None => Ok(Vec::new()),
    };
    let names = names.inspect_err(|error| tracing::debug!(%error, "cannot list images")).ok()?;
    let images = names.iter().filter_map(|name| workflow::image_hint(name)).take(MAX_CONTENTS).collect();
    let repos = node.peer.repositories().await.ok()?;
    let mirrors = node.mirrors.clone();
    let sources = spawn_blocking(move || {
        repos.into_iter().filter(|id| mirrors.has_mirror(*id)).take(MAX_CONTENTS).collect()
    });
    Some(NodeContents { images, sources: sources.await.ok()? })
}
