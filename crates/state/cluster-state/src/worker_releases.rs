//! Keeps jobs from the workers that are too old to run them.

use std::sync::Arc;

use domain::{Capability, JobDefinition, Release, Run};

use crate::ClusterState;

impl ClusterState {
    /// Returns the release that a node needs for a job of a run. None if every worker can run it.
    pub(crate) fn release_needed_for(&self, run: &Run, job: &JobDefinition) -> Option<Release> {
        // An older worker would check out what a branch has today.
        let repeats_checkouts = run.rollback.is_some() && self.release.has(Capability::RecordedDeployments);
        let of_rollback = repeats_checkouts.then_some(Capability::RecordedDeployments.release());
        // An older worker would give it the rights of its base.
        let of_warm_up = run.event.is_warm_up_for_forks().then_some(Capability::HiddenWork.release());

        of_rollback
            .max(of_warm_up)
            .max(self.old_release_needed_for(run, job))
            .filter(|needed| *needed > self.release.oldest_worker())
    }

    /// Applies a changed edition or release to the jobs that may still be placed.
    pub fn refresh_needed_releases(&mut self) {
        let before = self.clone();
        for (id, run) in before.runs.iter().filter(|(_, run)| run.open_jobs > 0) {
            for (id, job) in before.jobs_of(*id) {
                let needed = before.release_needed_for(run, job);
                if job.outcome().is_none() && *job.needed_release != needed {
                    self.jobs.update(&id, |job| *Arc::make_mut(&mut job.kind).needed_release = needed);
                    self.reservations.remove(&id);
                }
            }
        }
    }
}
