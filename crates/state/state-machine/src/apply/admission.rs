//! Decides whether a ready job may begin. A job is ready once the jobs that it needs have finished.
//!
//! A job that may not begin is held. Its [`HoldReason`] is not stored, but computed from the rest of the state.

use cluster_state::HoldReason;
use domain::{JobForm, JobId, JobState, Outcome};

use super::ApplyContext;

impl ApplyContext<'_> {
    /// Moves a ready job to `Queued`, or a ready group to `Open`, unless there is a reason to hold it.
    pub(super) fn admit(&mut self, id: JobId) {
        if self.state.only_asks_for_approval(id.run) {
            return self.pass_if_approved(id);
        }
        if self.end_if_it_must_not_run(id) {
            return;
        }

        // An environment's wait timer starts only once the run as a whole may go on.
        let is_run_held =
            self.state.unapproved.contains(&id.run) || self.state.waits_in_concurrency_group(id.run);
        if !is_run_held {
            self.start_wait_timer(id);
        }

        // The job joins its concurrency group only when nothing else holds it. A busy concurrency group holds it, too.
        let hold_reason = self.state.hold_reason(id);
        let may_begin = hold_reason.is_none() && self.join_job_group(id);

        let Some(job) = self.state.jobs.get(&id) else { return };
        let is_group = matches!(job.form, JobForm::Group { .. });
        let begun_state = if is_group { JobState::Open } else { JobState::Queued };
        let next_state = if may_begin { begun_state } else { JobState::Held };
        // Joining a concurrency group can cancel the job's own run, and so finish this job.
        if job.state != next_state && !matches!(job.state, JobState::Finished(_)) {
            self.move_job(id, next_state);
        }

        match hold_reason {
            Some(HoldReason::Review) => self.ask_for_review(id),
            Some(_) => {}
            None => self.end_review(id),
        }
    }

    fn pass_if_approved(&mut self, id: JobId) {
        let is_held = self.state.hold_reason(id).is_some();
        let next_state = if is_held { JobState::Held } else { JobState::Finished(Outcome::Succeeded) };
        if self.state.jobs.get(&id).is_some_and(|job| job.state != next_state && job.outcome().is_none()) {
            self.move_job(id, next_state);
        }
    }

    /// Skips or fails the job if it may not run, however long it waits. Returns whether the job has ended.
    fn end_if_it_must_not_run(&mut self, id: JobId) -> bool {
        self.skip_deployment_in_shadow(id)
            || self.skip_other_environment(id)
            || self.end_if_labels_missing(id)
            || self.fail_unless_ref_is_listed(id)
            || self.fail_if_environment_is_removed(id)
            || self.fail_if_environment_is_empty(id)
    }
}
