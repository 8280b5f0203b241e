//! Decides whether a job whose needs are finished may begin, or is held for one of the reasons in
//! [`HoldReason`].
//!
//! The reason is not stored, but computed from the rest of the state.

use super::ApplyContext;
use crate::{ClusterState, GroupMember, Job, JobForm, JobId, JobState};

/// Why a job is held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HoldReason {
    Paused,
    /// Nobody has approved the run yet.
    Approval,
    /// Another run or job holds the run's concurrency group.
    RunGroup,
    /// The job's environment requires a review.
    Review,
    /// The job's environment has a wait timer.
    WaitTimer,
    /// The job failed and waits for its next try.
    Backoff,
    /// The job's matrix has reached `max-parallel`.
    Parallel,
    /// The job waits for another job or run in its concurrency group.
    JobGroup,
}

impl HoldReason {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Paused => "its run is paused",
            Self::Approval => "its run comes from a fork and waits for approval",
            Self::RunGroup => "its run waits for another of its concurrency group",
            Self::Review => "it waits until somebody approves it for its environment",
            Self::WaitTimer => "it waits for the timer of its environment",
            Self::Backoff => "it failed and is tried again after a while",
            Self::Parallel => "as many jobs of its matrix run as max-parallel allows",
            Self::JobGroup => "it waits for another of its concurrency group",
        }
    }
}

impl ClusterState {
    /// Returns why a job whose needs have finished is held, or None if it may start.
    #[must_use]
    pub fn hold_reason(&self, id: JobId) -> Option<HoldReason> {
        let (job, run) = (self.jobs.get(&id)?, self.runs.get(&id.run)?);
        let own = GroupMember { run: id.run, job: Some(id.index) };
        if self.paused_runs.contains(&id.run) {
            return Some(HoldReason::Paused);
        }
        if self.unapproved.contains(&id.run) {
            return Some(HoldReason::Approval);
        }
        if self.waits_in_concurrency_group(id.run) {
            return Some(HoldReason::RunGroup);
        }
        if self.waits_for_review(id, job, run) {
            return Some(HoldReason::Review);
        }
        if self.backoffs.contains(&id) {
            return Some(if job.attempts == 0 { HoldReason::WaitTimer } else { HoldReason::Backoff });
        }
        if self.is_matrix_full(id, job) {
            return Some(HoldReason::Parallel);
        }
        // A job that has not joined its group yet is not held by it.
        let waits =
            |group: &crate::GroupId| self.groups.get(group).is_some_and(|group| group.waiting.contains(&own));
        job.concurrency
            .as_deref()
            .is_some_and(|of| waits(&self.group_id(id.run, of)))
            .then_some(HoldReason::JobGroup)
    }

    /// Returns whether the job's matrix has reached `max-parallel`.
    fn is_matrix_full(&self, id: JobId, job: &Job) -> bool {
        !self.blocking_matrix_members(id, job).is_empty()
    }

    /// Returns the other active members of the job's matrix if they have reached `max-parallel`. Otherwise
    /// returns an empty list.
    pub(crate) fn blocking_matrix_members(&self, id: JobId, job: &Job) -> Vec<JobId> {
        let Some(group) = job.group else { return Vec::new() };
        let of = self.jobs.get(&JobId { index: group, ..id }).map(|group| group.form);
        let Some(JobForm::Group { max_parallel: max @ 1.., .. }) = of else { return Vec::new() };
        let active = |job: &Job| {
            matches!(job.state, JobState::Queued | JobState::Placed | JobState::Running | JobState::Open)
        };
        let others = self.members(id.run, group).filter(|(other, job)| *other != id && active(job));
        let others: Vec<_> = others.map(|(other, _)| other).collect();
        if others.len() >= usize::from(max) { others } else { Vec::new() }
    }
}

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
