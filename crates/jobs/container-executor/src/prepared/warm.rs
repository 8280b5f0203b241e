//! Warm containers: started for the jobs that a node expects, and waiting for them. Each is used once.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use common::tasks::Task;
use containers::{ContainerEngine, ContainerId, ContainerSpec, Error, FirstProcess, PreparingEngine};
use domain::JobId;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::{Notify, RwLock};
use tokio_util::sync::CancellationToken;
use traced::blocking;

use super::expected::{Expected, WarmContainer};
use super::recurring_job::RecurringJob;
use super::template::Template;
use super::warm_directory::{self, WarmDirectory};
use attempt::disk::directories::AttemptDirectory;
use attempt::node::services::NodeServices;
use spares::metrics::{count_request, set_ready};

const DIRECTORY: &str = "warm";
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// How long a node that stops waits for the engine's next step. A limit for all steps would be too short on a busy machine.
const STOP_STEP_TIMEOUT: Duration = Duration::from_secs(20);
const CONCURRENT_REMOVALS: usize = 8;
/// An upper limit, regardless of the number of slots.
const MAX_CONTAINERS: usize = 256;

pub(crate) struct WarmContainers {
    node: Arc<NodeServices>,
    directory: PathBuf,
    engine: Arc<dyn ContainerEngine>,
    expected: Mutex<Expected>,
    /// For each job that has asked for a snapshot, the container that will need its image. The newest comes first.
    without_image: Mutex<Vec<(JobId, Template)>>,
    asked: Notify,
    progressed: Notify,
    claiming: RwLock<()>,
    /// Containers are left over after a restart, and possibly after a request that failed.
    has_leftovers: AtomicBool,
}

impl WarmContainers {
    pub(crate) fn new(node: Arc<NodeServices>, engine: Arc<dyn ContainerEngine>) -> Self {
        let (expected, without_image, asked, claiming) = Default::default();
        Self {
            directory: node.options.attempts.join(DIRECTORY),
            node,
            engine,
            expected,
            without_image,
            asked,
            progressed: Notify::new(),
            claiming,
            has_leftovers: true.into(),
        }
    }

    fn limit(&self) -> usize {
        let preparation = self.node.options.preparation;
        (preparation.warm_containers * preparation.slots).min(MAX_CONTAINERS)
    }

    fn recurring(&self, job: JobId) -> Option<RecurringJob> {
        RecurringJob::of(&self.node.replica.view(), job)
    }

    /// Returns None if the node keeps no warm containers, or none for such a job.
    pub(crate) async fn template(
        &self,
        spec: &ContainerSpec,
        attempt: &AttemptDirectory,
    ) -> Option<Template> {
        let image_id =
            self.engine.sidecars().filter(|_| self.limit() > 0)?.image_id(&spec.image).await.ok()?;
        let spec = spec.clone();
        let root = attempt.root.clone();
        blocking(move || Ok(Template::new(spec, image_id, &root))).await.ok()?
    }

    /// Gives a waiting container to the attempt of `spec`, and returns it. The caller must send its init the start
    /// line. After an error the attempt's directory may be unusable.
    pub(crate) async fn claim(
        &self,
        template: &Template,
        spec: &ContainerSpec,
        attempt: &AttemptDirectory,
    ) -> Result<Option<(ContainerId, Option<FirstProcess>)>, Error> {
        let _guard = self.claiming.read().await;
        let job = self.recurring(spec.attempt.job);
        let waiting = self.update(|expected| expected.take(job.as_ref(), template));
        count_request("container", waiting.is_some());
        // The lock must last until the container has the attempt's permit.
        let Some((WarmContainer { id, directory, first_process, permit_lock: _lock, .. }, engine)) =
            waiting.zip(self.engine.preparing())
        else {
            return Ok(None);
        };
        let warm = directory.clone();
        let attempt = attempt.clone();
        let own = spec.clone();
        let moved =
            blocking(move || warm.is_waiting().then(|| warm.move_into(&attempt, own)).transpose()).await;
        if matches!(moved, Ok(Some(()))) {
            match engine.claim(&id, spec).await {
                Ok(()) => return Ok(Some((id, first_process))),
                Err(error) => tracing::warn!(%error, "cannot claim a warm container; starting a new one"),
            }
        }
        // It may see the attempt's directories, so it must be gone before another container does.
        self.engine.remove(&id).await.inspect_err(|_| self.note_leftovers())?;
        directory.remove().await;
        moved
            .map(|_| None)
            .map_err(|error| Error::Machine { action: "use a warm container", why: error.into() })
    }

    /// Asks for a container for the next run of a job.
    pub(crate) fn expect(&self, job: JobId, template: Template) {
        let job = self.recurring(job);
        self.update(|expected| expected.ask(job, template));
        self.asked.notify_one();
    }

    /// Asks for the containers of the jobs that may follow a starting one. A job that has not run here probably needs
    /// one like `own`.
    pub(crate) fn expect_next(&self, job: JobId, own: Option<&Template>) {
        let state = self.node.replica.view();
        let slots = self.node.options.preparation.slots;
        let next = Vec::from_iter(RecurringJob::after(&state, job).take(slots));
        self.update(|expected| {
            let unknown = next.iter().rev().filter(|job| !expected.ask_again(job)).count();
            if let Some(own) = own.filter(|_| unknown > 0) {
                expected.ask(None, own.clone());
            }
        });
        self.asked.notify_one();
    }

    /// Lists the slots in which the job will probably find a container, the best first.
    pub(crate) fn slots_of(&self, job: JobId) -> Vec<u16> {
        let job = self.recurring(job);
        self.expected.lock().slots_of(job.as_ref())
    }

    /// Remembers the container of a job that has asked for a snapshot, so that the first hit can start warm. The
    /// builder's id would not do as the key, because a worker's peer replaces it.
    pub(crate) fn expect_snapshot(&self, origin: JobId, template: Template) {
        let mut all = self.without_image.lock();
        all.insert(0, (origin, template));
        all.truncate(self.limit());
    }

    /// Asks for the container that [`Self::expect_snapshot`] has remembered, if this node ran that job.
    pub(crate) async fn snapshot_is_ready(&self, origin: Option<JobId>, image: String) {
        let found = self.without_image.lock().extract_if(.., |(job, _)| Some(*job) == origin).next();
        if let Some(((job, mut template), engine)) = found.zip(self.engine.sidecars())
            && let Ok(image_id) = engine.image_id(&image).await
        {
            template.spec.image = image;
            template.image_id = image_id;
            self.expect(job, template);
        }
    }

    fn update<T>(&self, change: impl FnOnce(&mut Expected) -> T) -> T {
        let mut expected = self.expected.lock();
        let changed = change(&mut expected);
        set_ready("container", expected.waiting().count());
        changed
    }

    /// Starts the containers that are asked for until `stop` fires, and then removes those that still wait.
    pub(crate) async fn keep_started(&self, stop: &CancellationToken) {
        let Some(engine) = self.engine.preparing() else { return stop.cancelled().await };
        let work = async {
            self.replenish(engine, stop).await;
            self.progressed.notify_waiters();
            // The locks are kept, so that no container ends just as the engine tries to kill it.
            let _forgotten = self.update(std::mem::take);
            if self.limit() > 0
                && let Err(error) = self.remove_unclaimed(engine).await
            {
                tracing::warn!(%error, "cannot remove the warm containers; the next start removes them");
            }
            if let Err(error) = engine.remove_firewall_helper().await {
                tracing::warn!(%error, "cannot remove the firewall's helper container; the next start removes it");
            }
        };
        let overdue = async {
            stop.cancelled().await;
            while tokio::time::timeout(STOP_STEP_TIMEOUT, self.progressed.notified()).await.is_ok() {}
            tracing::warn!(
                "timed out removing the warm containers; they end by themselves, and the next start removes them"
            );
        };
        tokio::select! {
            () = work => {}
            () = overdue => {}
        }
    }

    /// Returns after `stop` has fired. A request to the engine is never cut short, because the engine would go on with
    /// it and could start a container after the others are removed.
    async fn replenish(&self, engine: &dyn PreparingEngine, stop: &CancellationToken) {
        while !stop.is_cancelled() {
            if self.has_leftovers.swap(false, Ordering::Relaxed) {
                let removed = self.remove_unclaimed(engine).await;
                self.node.tasks().record_for(Task::Cleanup, "warm containers", &removed);
                removed.unwrap_or_else(|_| self.note_leftovers());
            }
            self.remove_unwanted().await.unwrap_or_else(|_| self.note_leftovers());
            warm_directory::remove_stale_links(self.directory.clone()).await;
            let limit = self.limit();
            let missing = || self.expected.lock().missing(limit);
            if missing().is_none() {
                let asked = tokio::time::timeout(CHECK_INTERVAL, self.asked.notified());
                stop.run_until_cancelled(asked).await;
                // Only after a wait, so that containers that end at once cause no busy loop.
                self.discard_ended().await;
                continue;
            }
            let quiet = stop.run_until_cancelled(self.node.activity.quiet()).await;
            let Some(template) = quiet.and_then(|()| missing()) else { continue };
            let started = self.start(engine, &template).await;
            self.node.tasks().record_for(Task::Preparation, "warm containers", &started);
            if let Err(error) = started {
                tracing::info!(%error, "cannot start a warm container");
                self.expected.lock().give_up(&template);
                self.note_leftovers();
            }
        }
    }

    /// A waiting container ends when the engine restarts, or when its network is replaced.
    async fn discard_ended(&self) {
        let all =
            Vec::from_iter(self.expected.lock().waiting().map(|one| (one.id.clone(), one.directory.clone())));
        let ended = all.into_iter().filter_map(|(id, directory)| (!directory.is_waiting()).then_some(id));
        let ids = blocking(move || Ok(Vec::from_iter(ended))).await.unwrap_or_default();
        self.update(|expected| expected.discard(&ids));
    }

    fn note_leftovers(&self) {
        self.has_leftovers.store(true, Ordering::Relaxed);
    }

    async fn start(&self, engine: &dyn PreparingEngine, template: &Template) -> Result<(), Error> {
        let failed =
            |error: std::io::Error| Error::Machine { action: "start a warm container", why: error.into() };
        let directory = WarmDirectory::new_in(&self.directory);
        let spec = template.spec.clone();
        let own = directory.clone();
        let created = blocking(move || Ok((own.create(spec)?, own.lock_permit()?))).await;
        let (spec, permit_lock) = created.map_err(failed)?;
        let image = &template.spec.image;
        // The template has the image's id, but the container is created by name. That may have moved since.
        let sidecars = self.engine.sidecars().ok_or_else(|| Error::ImageGone(image.clone()))?;
        let id = engine.start_warm(spec).await?;
        if template.image_id != sidecars.image_id(image).await? {
            return Err(Error::ImageGone(image.clone()));
        }
        directory.until_waiting().await.map_err(failed)?;
        let first_process = engine.first_process(&id).await;
        let container =
            WarmContainer { id, directory, first_process, permit_lock, started_at: Instant::now() };
        self.update(|expected| expected.add(template, container));
        Ok(())
    }

    async fn remove_unwanted(&self) -> Result<(), Error> {
        let limit = self.limit();
        let unwanted = self.update(|expected| expected.take_unwanted(limit));
        self.remove_containers(unwanted.iter().map(|one| one.id.clone()).collect()).await?;
        for container in unwanted {
            container.directory.remove().await;
        }
        Ok(())
    }

    /// Tries all of them, and returns the first error.
    async fn remove_containers(&self, ids: Vec<ContainerId>) -> Result<(), Error> {
        let mut removals =
            stream::iter(ids).map(|id| self.engine.remove(&id)).buffer_unordered(CONCURRENT_REMOVALS);
        let mut result = Ok(());
        while let Some(removed) = removals.next().await {
            result = result.and(removed.inspect(|()| self.progressed.notify_waiters()));
        }
        result
    }

    /// Removes the warm containers and directories that this process does not know.
    async fn remove_unclaimed(&self, engine: &dyn PreparingEngine) -> Result<(), Error> {
        // No container is between waiting and claimed while this lock is held.
        let _guard = self.claiming.write().await;
        let (ids, directories): (Vec<_>, Vec<_>) =
            self.expected.lock().waiting().map(|one| (one.id.clone(), one.directory.clone())).unzip();
        let mut unknown = engine.unclaimed().await?;
        unknown.retain(|id| !ids.contains(id));
        self.remove_containers(unknown).await?;
        warm_directory::remove_except(self.directory.clone(), directories).await;
        Ok(())
    }
}
