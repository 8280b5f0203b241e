//! Finds the work that a run in shadow leaves out (docs/adr/0065).

use domain::{JobForm, JobId, Outcome, Run, RunId};

use crate::ClusterState;

impl ClusterState {
    /// Returns whether a real run would start this job only after a deployment that the shadow has skipped.
    #[must_use]
    pub fn is_behind_skipped_deployment(&self, id: JobId) -> bool {
        if !self.is_in_shadow(id.run) {
            return false;
        }
        let needed = self.needed_jobs(id);
        let is_needed =
            |deployment: JobId| self.job_and_enclosing_groups(deployment).any(|job| needed.contains(&job));
        !needed.is_empty() && self.skipped_deployments(id.run).any(is_needed)
            || self.follows_skipped_deployment(id.run)
    }

    /// Returns whether a run in shadow has skipped jobs that the forge's own run does not skip.
    #[must_use]
    pub fn has_uncompared_jobs(&self, run: RunId) -> bool {
        self.skipped_deployments(run).next().is_some()
            || self.follows_skipped_deployment(run)
            || self.jobs_of(run).any(|(id, _)| self.unserved_jobs.contains(&id))
    }

    #[must_use]
    pub fn is_in_shadow(&self, run: RunId) -> bool {
        self.runs.get(&run).is_some_and(|run| run.event.shadow().is_some())
    }

    /// Leaves out the deployments that an `if` has skipped, because a real run skips those too.
    fn skipped_deployments(&self, run: RunId) -> impl Iterator<Item = JobId> {
        let was_due = move |id: JobId| {
            self.jobs
                .get(&id)
                .is_some_and(|job| job.form != JobForm::Undecided && self.condition_holds(id, job))
        };
        self.jobs_of(run)
            .filter(|(_, job)| job.environment.is_some() && job.outcome() == Some(Outcome::Skipped))
            .map(|(id, _)| id)
            .filter(move |id| self.job_and_enclosing_groups(*id).all(was_due))
    }

    /// A run that is no longer kept counts as having skipped one, so that deleting it releases no job.
    fn follows_skipped_deployment(&self, run: RunId) -> bool {
        let mut awaited = self.run_and_causes(run).filter_map(|(_, run)| awaited_run(run));
        awaited.any(|cause| !self.runs.contains(&cause) || self.skipped_deployments(cause).next().is_some())
    }
}

/// Returns the run whose end has started this one. `trigger_workflow_runs` derives a delivery's id from that run's, and
/// flips the lowest bit only for `requested`. Old logs depend on these ids, so they never change.
fn awaited_run(run: &Run) -> Option<RunId> {
    let delivery = run.delivery?;
    run.event.cause.filter(|cause| delivery.0 % 2 == cause.0 % 2)
}
