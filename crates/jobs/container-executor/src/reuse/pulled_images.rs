//! Remembers which images the Docker engines of jobs have pulled, so that the job's next engine gets them from the node.
//!
//! The copies have no names. So the job's engine still asks the registry, with the job's own login, and then finds that it
//! need download nothing.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use attempt::attempt_state::RunningAttempt;
use attempt::error::AttemptError;
use containers::{ContainerId, ContainerRole};
use domain::{AttemptId, RepoId, TrustLevel};
use futures::future::join_all;
use parking_lot::Mutex;
use shortcuts::{Basis, Stamp, Terms};

use super::driver::{Miss, Shortcut};
use crate::ContainerExecutor;

/// A build does not show whether it has used a base that its engine was given. So a name is forgotten after this time.
const MAX_AGE: Duration = Duration::from_secs(24 * 3600);
const MAX_IMAGES_PER_JOB: usize = 16;

/// A repository, the path of a workflow, the key of a job, and the trust level of its runs.
type WorkflowJob = (RepoId, Arc<str>, Arc<str>, TrustLevel);

/// The node pulls the images itself, and only those that the job's engine gets without a login. So no job can plant or leak
/// one.
#[derive(Clone)]
pub(super) struct PulledImages {
    executor: Arc<ContainerExecutor>,
    attempt: AttemptId,
    job: WorkflowJob,
    /// The engine that gets the images, once it has started.
    engine: Option<(ContainerId, ContainerRole)>,
}

impl PulledImages {
    /// Returns None for a job under rules for the network, because those do not hold for the node's pulls.
    pub(super) fn new(executor: &Arc<ContainerExecutor>, running: &RunningAttempt) -> Option<Self> {
        if running.network.rules.blocks() {
            return None;
        }

        let state = running.node.replica.view();
        let attempt = running.task.attempt;
        let run = state.runs().get(&attempt.job.run)?;
        let key = &state.jobs().get(&attempt.job)?.key;
        let job = (run.repo?, Arc::clone(&run.path), Arc::clone(key), run.event.trust());
        Some(Self { executor: Arc::clone(executor), attempt, job, engine: None })
    }

    pub(super) fn into_engine(self, engine: &ContainerId, role: &ContainerRole) -> Self {
        Self { engine: Some((engine.clone(), role.clone())), ..self }
    }
}

impl Shortcut for PulledImages {
    const TERMS: Terms = Terms {
        name: "pulled images",
        basis: Basis::Content,
        can_be_turned_off: false,
        lowest_trust: TrustLevel::Fork,
        gauge: None,
    };
    /// The ids of the images, by their tags.
    type Found = BTreeMap<String, String>;
    type Error = containers::Error;
    type Work = Vec<String>;

    async fn find(&mut self, _: &Stamp) -> Result<Self::Found, Miss<Self::Error>> {
        let mut images = BTreeMap::new();
        let Some(preparing) = self.executor.engine.preparing() else { return Ok(images) };
        let Some((engine, role)) = &self.engine else { return Ok(images) };

        let tags = self.executor.engine_images.of(&self.job);
        // The init gives every rootless engine the classic store.
        let is_rootless = *role == ContainerRole::RootlessEngine;
        if tags.is_empty()
            || !is_rootless && !preparing.has_classic_store(engine).await.map_err(Miss::Unfit)?
        {
            return Ok(images);
        }

        let pulls = Vec::from_iter(tags.iter().map(|tag| preparing.pull_for_job_engine(tag)));
        let pulled = join_all(pulls).await;
        for (image, pulled) in tags.into_iter().zip(pulled) {
            match pulled {
                Ok(id) => images.extend(id.map(|id| (image, id))),
                Err(error) => {
                    tracing::debug!(image, %error, "cannot pull an image for a job's engine");
                    self.executor.engine_images.forget(&self.job, &image);
                }
            }
        }
        Ok(images)
    }

    async fn install(&mut self, images: Self::Found) -> Result<Option<String>, Miss<Self::Error>> {
        let Some((engine, role)) = self.engine.as_ref().filter(|_| !images.is_empty()) else {
            return Ok(None);
        };
        let Some(preparing) = self.executor.engine.preparing() else { return Ok(None) };

        let (tags, ids): (Vec<_>, Vec<_>) = images.into_iter().unzip();
        preparing.load_images(engine, role, &ids).await.map_err(Miss::Unfit)?;
        Ok(Some(format!("has the files of {} from the node", tags.join(", "))))
    }

    async fn do_without(&mut self, miss: Miss<Self::Error>) -> Result<Option<String>, AttemptError> {
        Ok(matches!(miss, Miss::Unfit(_)).then(|| format!("starts without images: {miss}")))
    }

    async fn collect(&mut self, pulled: Vec<String>, _: &Stamp) -> Option<String> {
        if self.executor.node.replica.view().is_untouched(self.attempt) {
            self.executor.engine_images.remember(self.job.clone(), pulled);
        }
        None
    }
}

#[derive(Debug, Default)]
pub(crate) struct EngineImages(Mutex<HashMap<WorkflowJob, BTreeMap<String, Instant>>>);

impl EngineImages {
    fn of(&self, job: &WorkflowJob) -> Vec<String> {
        let mut all = self.0.lock();
        all.retain(|_, images| {
            images.retain(|_, pulled_at| pulled_at.elapsed() < MAX_AGE);
            !images.is_empty()
        });
        all.get(job).into_iter().flat_map(BTreeMap::keys).cloned().collect()
    }

    /// Leaves out registries that only the job can reach. Their names mean something else on the node.
    fn remember(&self, job: WorkflowJob, pulled: Vec<String>) {
        let mut all = self.0.lock();
        let images = all.entry(job).or_default();
        for image in pulled.into_iter().filter(|image| !is_job_local(image)) {
            if images.len() < MAX_IMAGES_PER_JOB {
                images.insert(image, Instant::now());
            }
        }
    }

    fn forget(&self, job: &WorkflowJob, image: &str) {
        self.0.lock().get_mut(job).map(|images| images.remove(image));
    }
}

/// Recognises loopback, and services, whose names have no dot.
fn is_job_local(image: &str) -> bool {
    let Some((first, _)) = image.split_once('/') else { return false };
    let host = first.split(':').next().unwrap_or(first);
    host == "localhost" || host.starts_with("127.") || first.contains(':') && !host.contains('.')
}
