//! Keeps jobs from the workers of 0.4 and 0.5 that cannot run them. From release 0.7 on, every worker can run every job.

use std::sync::Arc;

use domain::replay::Preset;
use domain::{Capability, JobDefinition, Release, Repo, Run};

use crate::ClusterState;

const SHA1_DIGITS: usize = 40;

impl ClusterState {
    /// Returns the release that a node needs for a job of a run. None if every worker can run it.
    pub(crate) fn release_needed_for(&self, run: &Run, job: &JobDefinition) -> Option<Release> {
        if !self.release.has(Capability::OlderWorkers) {
            return None;
        }
        let edition =
            run.repo.and_then(|repo| self.repos.get(&repo)).map_or_else(|| self.preset(), Repo::preset);
        // A run keeps such actions when its repository goes back to an earlier edition.
        let has_committed_actions =
            run.event.verified.as_ref().is_some_and(|facts| *facts.has_committed_actions);
        let of_run = (has_committed_actions || run.event.commit.len() > SHA1_DIGITS)
            .then_some(Capability::CommitFeatures.release());
        let of_shadow = self.isolates_shadow(&run.event).then_some(Capability::StrictShadows.release());
        let of_warm_up = run.event.warm_up.is_some().then_some(Capability::WarmUps.release());
        let of_rollback = run.rollback.is_some().then_some(Capability::Rollbacks.release());
        // On a node, edition 0.6 changes only the jobs of workflows that name an image.
        let has_container = run.repo.is_some() && job.image.is_some();
        let of_edition = if has_container { edition } else { edition.min(Preset::V0_5) }.release();
        of_run
            .max(of_rollback)
            .max(of_shadow)
            .max(of_warm_up)
            .max(Some(of_edition))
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
