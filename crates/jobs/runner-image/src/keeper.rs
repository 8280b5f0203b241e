//! Keeps one runner image on this node: loads it, builds it, shares it and refreshes it.

use std::sync::Arc;
use std::time::Duration;

use clock::now;
use cluster_state::ClusterState;
use common::tasks::Task;
use containers::runner_images::ImageBuilder;
use domain::{BuiltImage, ImageKey, MissingTool, NodeName, Timestamp};
use replication::IndexError;
use state_machine::{ImageReport, ReportImage};
use tokio::sync::{Notify, watch};

use crate::comparison::Predecessor;
use crate::images::ImageServices;
use crate::recipe::{ImageTag, Recipe};
use crate::schedule::Schedule;
use crate::settings::Settings;
use crate::{Error, build, transfer};

/// How often the cluster's record is read. That needs no request.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Far shorter than a claim lasts.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// For this long after a failure, jobs fail with its cause and start no build, so that a matrix tries once.
const FAILURE_MILLIS: u64 = 10_000;
/// The pause after a failure that the cluster does not record, unless a job waits or somebody asks for a refresh.
const RETRY_MILLIS: u64 = 60_000;

#[derive(Default)]
struct Status {
    /// The image that jobs get.
    ready: Option<Ready>,
    /// What jobs wait for while there is none.
    activity: String,
    failure: Option<(Timestamp, Arc<Error>)>,
    /// When a job last asked for the image.
    asked_at: Option<Timestamp>,
}

#[derive(Clone, PartialEq, Eq)]
struct Ready {
    /// The image as the cluster shares it.
    shared: String,
    /// The same, or its variant for the node's user.
    for_jobs: String,
    missing: Vec<String>,
}

pub(crate) struct Keeper {
    services: Arc<ImageServices>,
    settings: Arc<Settings>,
    name: Arc<str>,
    recipe: Recipe,
    started_at: Timestamp,
    /// Each waiting job holds a receiver.
    status: watch::Sender<Status>,
    asked: Notify,
}

impl Keeper {
    pub(crate) fn new(
        services: Arc<ImageServices>,
        settings: Arc<Settings>,
        name: Arc<str>,
        recipe: Recipe,
    ) -> Self {
        Self {
            services,
            settings,
            name,
            recipe,
            started_at: now(),
            status: watch::Sender::default(),
            asked: Notify::new(),
        }
    }

    /// An image that jobs have asked for lately is built without waiting for the next one.
    pub(crate) fn take_over_demand(&self, old: &Self) {
        let asked_at = old.status.borrow().asked_at;
        self.status.send_modify(|status| status.asked_at = asked_at);
    }

    fn builder(&self) -> Result<&dyn ImageBuilder, Error> {
        let plain = || Error::Build("this node runs jobs as plain processes, so it has no images".to_owned());
        self.services.executor.image_builder().ok_or_else(plain)
    }

    pub(crate) async fn wait_for_image(&self, mut on_wait: impl FnMut(&str)) -> Result<String, Arc<Error>> {
        let asked_at = now();
        self.status.send_modify(|status| status.asked_at = Some(asked_at));
        let mut changes = self.status.subscribe();
        let mut told = String::new();
        loop {
            let (ready, failure, activity) = {
                let status = changes.borrow_and_update();
                (status.ready.clone(), status.failure.clone(), status.activity.clone())
            };
            if let Some(ready) = ready {
                if self.builder()?.has(&ready.for_jobs).await.map_err(Error::from)? {
                    failure.inspect(|(_, error)| {
                        on_wait(&format!("cannot refresh it, so the last one is used: {error}"))
                    });
                    for tool in MissingTool::parse_all(&ready.missing).filter(MissingTool::needs_repair) {
                        on_wait(&format!("lacks {}: {}", tool.name, tool.cause));
                    }
                    return Ok(ready.for_jobs);
                }
                // The image was evicted, or somebody has removed it.
                self.status.send_modify(|status| drop(status.ready.take_if(|present| *present == ready)));
            } else if let Some((_, error)) =
                failure.filter(|(at, _)| asked_at.millis_since(*at) < FAILURE_MILLIS)
            {
                return Err(error);
            } else if !activity.is_empty() && activity != told {
                on_wait(&activity);
                told = activity;
            }
            self.asked.notify_one();
            // The sender is a field of `self`, so the channel cannot close.
            let _open = changes.changed().await;
        }
    }

    pub(crate) async fn keep_current(&self, is_needed: impl Fn(&ClusterState) -> bool) {
        let mut last_request = None;
        loop {
            let state = self.services.storage.parts().replica.state();
            let request = state.runner_images.get(&self.key(&state)).and_then(|image| image.refresh_asked_at);
            let is_new_request = std::mem::replace(&mut last_request, request) != request;
            let may_try = !state.is_drill() && (is_new_request || !self.has_just_failed());
            let has_work = self.has_waiting_job() || may_try && self.is_in_use(is_needed(&state));
            drop(state);
            let updated = if has_work { Some(self.update().await) } else { None };
            if let Some(updated) = &updated {
                self.services.storage.parts().tasks.record_for(Task::RunnerImages, &self.name, updated);
            }
            if let Some(Err(error)) = updated {
                self.status.send_modify(|status| {
                    status.failure = Some((now(), Arc::new(error)));
                    status.activity.clear();
                });
                // Lets the waiting jobs see the failure before they count as waiting again.
                let _ended = tokio::time::timeout(CHECK_INTERVAL, self.status.closed()).await;
            }
            let _asked = tokio::time::timeout(CHECK_INTERVAL, self.asked.notified()).await;
        }
    }

    fn has_waiting_job(&self) -> bool {
        self.status.receiver_count() > 0 && self.status.borrow().ready.is_none()
    }

    /// Returns whether the image is worth work that no job waits for.
    fn is_in_use(&self, is_needed: bool) -> bool {
        let status = self.status.borrow();
        let period = self.settings.refresh_after.as_millis();
        let was_asked_for = status.asked_at.is_some_and(|at| u128::from(now().millis_since(at)) < period);
        self.services.is_shared && (is_needed || was_asked_for)
    }

    fn has_just_failed(&self) -> bool {
        self.status.borrow().failure.as_ref().is_some_and(|(at, _)| now().millis_since(*at) < RETRY_MILLIS)
    }

    /// Returns the key of the record that this node's builds go to.
    fn key(&self, state: &ClusterState) -> ImageKey {
        let pool = state.image_pool_of(self.services.storage.parts().node);
        ImageKey { name: Arc::clone(&self.name), arch: Arc::clone(&self.services.arch), pool }
    }

    fn set_activity(&self, activity: String) {
        self.status
            .send_if_modified(|status| std::mem::replace(&mut status.activity, activity) != status.activity);
    }

    fn schedule<'a>(&'a self, state: &'a ClusterState, key: &'a ImageKey) -> Schedule<'a> {
        let node = self.services.storage.parts().node;
        Schedule { state, settings: &self.settings, node, key, recipe: &self.recipe.id, now: now() }
    }

    /// Does what is due now.
    async fn update(&self) -> Result<(), Error> {
        let state = self.services.storage.parts().replica.state();
        let key = self.key(&state);
        let schedule = self.schedule(&state, &key);
        let fresh_since = schedule.fresh_since();
        if !self.services.is_shared {
            return self.update_alone(fresh_since).await;
        }
        let mut is_due = schedule.current().is_none() || schedule.is_refresh_due();
        let mut predecessor = None;
        if let Some(built) = schedule.current() {
            let has_copy = state.copy_locations(&built.blob.digest).iter().any(|place| state.is_live(*place));
            match self.adopt(built, has_copy).await {
                Ok(true) => {
                    let is_under_repair = !is_due && schedule.is_repair_due();
                    is_due |= is_under_repair;
                    predecessor = Some(Predecessor {
                        missing: built.missing.clone(),
                        version: built.version.clone(),
                        has_same_recipe: built.recipe == self.recipe.id,
                        has_few_tools: self.recipe.variant.has_few_tools,
                        is_under_repair,
                    });
                }
                Ok(false) => is_due |= self.has_waiting_job(),
                // A new image may mend what cannot be loaded.
                Err(error) if is_due => tracing::warn!(%error, "cannot load the old runner image"),
                Err(error) => return Err(error),
            }
        }
        if !is_due || schedule.is_pausing(self.started_at) && !self.has_waiting_job() {
            return Ok(());
        }
        if let Some(build) = schedule.build_of_another() {
            let node = state.last_name_of(build.node).map_or("another worker", NodeName::as_str);
            self.set_activity(format!("waiting while {node} builds it: {}", build.step));
            return Ok(());
        }
        let replaces = schedule.own_record().and_then(|record| Some(record.built.as_ref()?.blob.digest));
        drop(state);
        self.build_for_cluster(key, replaces, fresh_since, predecessor.as_ref()).await
    }

    /// Gives jobs the cluster's image. Returns false if neither this node nor a reachable copy has it.
    async fn adopt(&self, built: &BuiltImage, has_copy: bool) -> Result<bool, Error> {
        if self.status.borrow().ready.as_ref().is_some_and(|ready| ready.shared == built.tag) {
            return Ok(true);
        }
        let builder = self.builder()?;
        if !builder.has(&built.tag).await? {
            if !has_copy {
                return Ok(false);
            }
            let size = common::size::format(built.blob.size);
            self.set_activity(format!("waiting while this node loads it from the cluster ({size})"));
            transfer::load(builder, &self.services.storage, &built.tag, built.blob).await?;
            tracing::info!(image = built.tag, "loaded the runner image");
        }
        self.offer(built.tag.clone(), built.missing.clone(), None).await.map(|()| true)
    }

    /// Gives jobs an image that this node has. `failure` says why they get no newer one.
    async fn offer(&self, shared: String, missing: Vec<String>, failure: Option<Error>) -> Result<(), Error> {
        let for_jobs = match &self.services.owner {
            Some(owner) => build::with_owner(self.builder()?, &shared, owner).await?,
            None => shared.clone(),
        };
        self.status.send_modify(|status| {
            status.ready = Some(Ready { shared, for_jobs, missing });
            status.activity.clear();
            status.failure = failure.map(|error| (now(), Arc::new(error)));
        });
        Ok(())
    }

    /// Returns the builds of this recipe that Docker has, oldest first.
    async fn local_builds(&self) -> Result<Vec<ImageTag>, Error> {
        let tags = self.builder()?.tags().await?;
        let mut builds = Vec::from_iter(tags.iter().filter_map(|tag| tag.parse::<ImageTag>().ok()));
        builds.retain(|tag| *tag.name == *self.name && tag.recipe == self.recipe.id);
        builds.sort_by_key(|tag| tag.built_at);
        Ok(builds)
    }

    /// Returns Docker's newest build with what it lacks, if that build is fresh and may replace `predecessor`.
    async fn find(
        &self,
        fresh_since: Timestamp,
        predecessor: Option<&Predecessor>,
    ) -> Result<Option<(ImageTag, Vec<String>)>, Error> {
        let Some(tag) = self.local_builds().await?.pop().filter(|tag| tag.built_at >= fresh_since) else {
            return Ok(None);
        };
        let missing = build::read_missing(self.builder()?, &self.recipe, &tag).await?;
        Ok(predecessor.is_none_or(|old| old.check_successor(&missing).is_ok()).then_some((tag, missing)))
    }

    /// Finds a fresh image in Docker, or builds one, and gives it to jobs. Also returns the tools that it lacks.
    async fn find_or_build(
        &self,
        fresh_since: Timestamp,
        predecessor: Option<&Predecessor>,
        on_step: &(dyn Fn(&str) + Sync),
    ) -> Result<(ImageTag, Vec<String>), Error> {
        let builder = self.builder()?;
        let (tag, missing) = match self.find(fresh_since, predecessor).await? {
            Some(found) => found,
            None => {
                let tag =
                    ImageTag { name: self.name.to_string(), recipe: self.recipe.id.clone(), built_at: now() };
                let on_step = |step: &str| {
                    tracing::info!(image = &*self.name, step, "building the runner image");
                    self.set_activity(format!("waiting while this node builds it: {step}"));
                    on_step(step);
                };
                let missing = build::build(builder, &self.recipe, &tag, predecessor, &on_step).await?;
                (tag, missing)
            }
        };
        self.offer(tag.to_string(), missing.clone(), None).await?;
        Ok((tag, missing))
    }

    /// Gets an image without a cluster. A run may be shorter than a refresh, so its jobs wait for that.
    async fn update_alone(&self, fresh_since: Timestamp) -> Result<(), Error> {
        let last_good = self.local_builds().await?.into_iter().rfind(|tag| tag.built_at < fresh_since);
        let predecessor = match &last_good {
            Some(tag) => Some(Predecessor {
                missing: build::read_missing(self.builder()?, &self.recipe, tag).await?,
                version: env!("CARGO_PKG_VERSION").to_owned(),
                has_same_recipe: true,
                has_few_tools: self.recipe.variant.has_few_tools,
                is_under_repair: false,
            }),
            None => None,
        };
        match self.find_or_build(fresh_since, predecessor.as_ref(), &|_| {}).await {
            Ok((tag, _)) => {
                // No node stays that would evict them.
                let is_outdated = |name: &String| {
                    ImageTag::of_variant(name)
                        .is_some_and(|old| old.name == tag.name && old.built_at < fresh_since)
                };
                for old in self.builder()?.tags().await?.into_iter().filter(is_outdated) {
                    self.builder()?.remove_unless_used(&old).await;
                }
                Ok(())
            }
            Err(error) => {
                let Some((tag, old)) = last_good.zip(predecessor) else { return Err(error) };
                self.offer(tag.to_string(), old.missing, Some(error)).await
            }
        }
    }

    async fn build_for_cluster(
        &self,
        key: ImageKey,
        replaces: Option<domain::Digest>,
        fresh_since: Timestamp,
        predecessor: Option<&Predecessor>,
    ) -> Result<(), Error> {
        let storage = &self.services.storage;
        let report = |report| ReportImage { node: storage.parts().node, image: key.clone(), report };
        let claim =
            |step: String| storage.propose_and_apply(report(ImageReport::Building { step, replaces }).into());
        match claim("starting".to_owned()).await {
            // Another node was quicker. The next check finds its build.
            Err(IndexError::Refused(domain::Refusal::WrongState { .. })) => return Ok(()),
            claimed => claimed?,
        }
        let (step, mut steps) = watch::channel("starting".to_owned());
        let work = async {
            let on_step = |text: &str| drop(step.send_replace(text.to_owned()));
            let (tag, missing) = self.find_or_build(fresh_since, predecessor, &on_step).await?;
            tracing::info!(image = %tag, "built the runner image; storing it for other nodes");
            on_step("storing the image for other nodes; jobs on this node already use it");
            Ok::<_, Error>(BuiltImage {
                blob: transfer::save(self.builder()?, storage, &tag.to_string()).await?,
                tag: tag.to_string(),
                recipe: tag.recipe,
                version: env!("CARGO_PKG_VERSION").to_owned(),
                built_at: tag.built_at,
                missing,
            })
        };
        let mut work = std::pin::pin!(work);
        let built = loop {
            tokio::select! {
                built = &mut work => break built,
                _due = tokio::time::timeout(REPORT_INTERVAL, steps.changed()) => {}
            }
            let step = steps.borrow_and_update().clone();
            // Awaited to its end, because a report that arrived after the result would claim the build again.
            if let Err(error) = claim(step).await {
                tracing::debug!(%error, "cannot report the progress of the runner image's build");
            }
        };
        match built {
            Ok(built) => Ok(storage.add_runner_image(report(ImageReport::Built(built))).await?),
            Err(error) => {
                let failed = report(ImageReport::Failed { why: error.to_string() });
                if let Err(error) = storage.propose_and_apply(failed.into()).await {
                    tracing::warn!(%error, "cannot record that the runner image's build has failed");
                }
                Err(error)
            }
        }
    }
}
