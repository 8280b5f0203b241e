//! Remembers which images the Docker engines of jobs have pulled, so that the job's next engine gets them from the node.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use attempt::attempt_state::RunningAttempt;
use attempt::error::AttemptError;
use containers::{ContainerId, ContainerRole};
use domain::{AttemptId, RepoId, TrustLevel};
use parking_lot::Mutex;
use shortcuts::{Basis, Stamp, Terms};

use super::driver::{Miss, Shortcut};
use crate::ContainerExecutor;

/// An engine that was given an image does not show whether it used it. So it must pull the image again after this time.
const MAX_AGE: Duration = Duration::from_secs(24 * 3600);
const MAX_IMAGES_PER_JOB: usize = 16;

/// A repository, the path of a workflow, the key of a job, and the trust level of its runs.
type WorkflowJob = (RepoId, Arc<str>, Arc<str>, TrustLevel);

/// The node pulls the images itself, as it would for a job without credentials, so no job can plant or leak one.
#[derive(Clone)]
pub(super) struct PulledImages {
    executor: Arc<ContainerExecutor>,
    attempt: AttemptId,
    job: WorkflowJob,
    /// The engine that gets the images, once it has started.
    engine: Option<(ContainerId, ContainerRole)>,
}

impl PulledImages {
    pub(super) fn new(executor: &Arc<ContainerExecutor>, running: &RunningAttempt) -> Option<Self> {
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
        basis: Basis::Names,
        can_be_turned_off: false,
        lowest_trust: TrustLevel::Fork,
        gauge: None,
    };
    type Found = Vec<String>;
    type Error = containers::Error;
    type Work = Vec<String>;

    async fn find(&mut self, _: &Stamp) -> Result<Vec<String>, Miss<Self::Error>> {
        let mut images = Vec::new();
        for image in self.executor.engine_images.of(&self.job) {
            match self.executor.engine.ensure_image(&image).await {
                Ok(()) => images.push(image),
                Err(error) => {
                    tracing::debug!(image, %error, "cannot pull an image for a job's engine");
                    self.executor.engine_images.forget(&self.job, &image);
                }
            }
        }
        Ok(images)
    }

    async fn install(&mut self, images: Vec<String>) -> Result<Option<String>, Miss<Self::Error>> {
        let Some((engine, role)) = self.engine.as_ref().filter(|_| !images.is_empty()) else {
            return Ok(None);
        };
        let Some(preparing) = self.executor.engine.preparing() else { return Ok(None) };

        preparing.load_images(engine, role, &images).await.map_err(Miss::Unfit)?;
        Ok(Some(format!("has {} from the node", images.join(", "))))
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
