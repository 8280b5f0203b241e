//! Guesses from a job's definition whether it may be repeated, as the releases before marks did.

use domain::replay::OldRule;
use domain::{Effects, Job, JobId, JobState};

use crate::ClusterState;

impl ClusterState {
    pub(crate) fn seems_safe_to_run_twice(&self, id: JobId) -> bool {
        let Some(job) = self.jobs.get(&id).filter(|_| self.runs.contains(&id.run)) else { return false };
        let has_effects = *job.effects == Effects::Likely && !*job.retry.is_explicit;
        job.retry.lost && !has_effects && !self.has_lock(id)
    }

    pub(crate) fn is_started_deployment(&self, id: JobId, job: &Job) -> bool {
        job.state == JobState::Running
            && job.environment.is_some()
            && !job.retry.asks_after_loss()
            && !self.run_follows(id.run, OldRule::RetriedDeployments)
    }
}
