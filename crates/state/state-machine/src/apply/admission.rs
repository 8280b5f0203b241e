//! Decides whether a job whose needs are finished may begin, or is held for one of the reasons in
//! [`HoldReason`].
//!
//! The reason is not stored, but computed from the rest of the state.

use cluster_state::HoldReason;
use domain::{JobForm, JobId, JobState};

use super::ApplyContext;

impl ApplyContext<'_> {
    /// Moves a ready job to `Queued`, or a ready group to `Open`, unless there is a reason to hold it. Ends
    /// the job instead if the policy lists its labels as missing, or its environment does not allow its ref.
    pub(super) fn admit(&mut self, id: JobId) {
        if self.skip_deployment_in_shadow(id)
            || self.end_if_labels_missing(id)
            || self.fail_unless_ref_is_listed(id)
            || self.fail_if_environment_is_removed(id)
        {
            return;
        }
        if !self.state.unapproved.contains(&id.run) && !self.state.waits_in_concurrency_group(id.run) {
            self.start_wait_timer(id);
        }
        let hold = self.state.hold_reason(id);
        let held = hold.is_some() || !self.join_job_group(id);
        let Some(job) = self.state.jobs.get(&id) else { return };
        let to = match (held, job.form) {
            (true, _) => JobState::Held,
            (false, JobForm::Group { .. }) => JobState::Open,
            (false, _) => JobState::Queued,
        };
        // Joining a concurrency group can cancel the job's own run, and so finish this job.
        if job.state != to && !matches!(job.state, JobState::Finished(_)) {
            self.move_job(id, to);
        }
        match hold {
            Some(HoldReason::Review) => self.ask_for_review(id),
            Some(_) => {}
            None => self.end_review(id),
        }
    }
}
