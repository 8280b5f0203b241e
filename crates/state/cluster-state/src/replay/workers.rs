//! Keeps jobs from the workers of 0.4 and 0.5 that cannot run them.

use domain::replay::Preset;
use domain::{Capability, JobDefinition, Release, Repo, Run};

use crate::ClusterState;

const SHA1_DIGITS: usize = 40;

impl ClusterState {
    /// Returns the release that a job needs for what the releases up to 0.6 have added.
    pub(crate) fn old_release_needed_for(&self, run: &Run, job: &JobDefinition) -> Option<Release> {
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
        of_run.max(of_rollback).max(of_shadow).max(of_warm_up).max(Some(of_edition))
    }
}
