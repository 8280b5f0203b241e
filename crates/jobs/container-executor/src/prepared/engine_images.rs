//! Remembers which images the Docker engines of jobs have pulled, so that the job's next engine gets them from the node.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use domain::{RepoId, TrustLevel};
use parking_lot::Mutex;

/// An engine that was given an image does not show whether it used it. So it must pull the image again after this time.
const MAX_AGE: Duration = Duration::from_secs(24 * 3600);
const MAX_IMAGES_PER_JOB: usize = 16;

/// A repository, the path of a workflow, the key of a job, and the trust level of its runs.
pub(crate) type WorkflowJob = (RepoId, Arc<str>, Arc<str>, TrustLevel);

#[derive(Debug, Default)]
pub(crate) struct EngineImages(Mutex<HashMap<WorkflowJob, BTreeMap<String, Instant>>>);

impl EngineImages {
    pub(crate) fn of(&self, job: &WorkflowJob) -> Vec<String> {
        let mut all = self.0.lock();
        all.retain(|_, images| {
            images.retain(|_, pulled_at| pulled_at.elapsed() < MAX_AGE);
            !images.is_empty()
        });
        all.get(job).into_iter().flat_map(BTreeMap::keys).cloned().collect()
    }

    /// Leaves out registries that only the job can reach. Their names mean something else on the node.
    pub(crate) fn remember(&self, job: WorkflowJob, pulled: Vec<String>) {
        let mut all = self.0.lock();
        let images = all.entry(job).or_default();
        for image in pulled.into_iter().filter(|image| !is_job_local(image)) {
            if images.len() < MAX_IMAGES_PER_JOB {
                images.insert(image, Instant::now());
            }
        }
    }

    pub(crate) fn forget(&self, job: &WorkflowJob, image: &str) {
        self.0.lock().get_mut(job).map(|images| images.remove(image));
    }
}

/// Recognises loopback, and services, whose names have no dot.
fn is_job_local(image: &str) -> bool {
    let Some((first, _)) = image.split_once('/') else { return false };
    let host = first.split(':').next().unwrap_or(first);
    host == "localhost" || host.starts_with("127.") || first.contains(':') && !host.contains('.')
}
