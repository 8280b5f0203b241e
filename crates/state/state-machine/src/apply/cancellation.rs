//! Cancels runs and jobs.

use cluster_state::ClusterState;
use domain::{
    Capability, JobChange, JobForm, JobId, JobState, Outcome, Reply, Right, RunChange, RunId, Subject,
    not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Apply, Authority, Effect, Entry};

/// Cancels a run. Jobs that have not started finish as cancelled, and running jobs are told to stop. Jobs
/// with `survives_cancel` continue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelRun {
    pub run: RunId,
    /// Also cancels jobs with `survives_cancel`, and leaves no time for steps that clean up.
    pub force: bool,
}

impl ApplyCommand for CancelRun {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::Run(self.run))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { run: id, force } = *self;
        let run = context.state.runs.get(&id).ok_or_else(|| not_found("run", id))?;
        if run.outcome.is_some() {
            return Err(wrong_state(format!("run {id}"), "finished", "cancelling it"));
        }
        if force && context.state.release.has(Capability::ForcedCancels) {
            context.state.runs.update(&id, |run| run.is_cancel_forced = true.into());
        }

        // A run that has not begun leaves nothing to clean up, so no job survives its cancel.
        let force =
            force || context.state.unapproved.contains(&id) || context.state.waits_in_concurrency_group(id);
        let name = context.token.and_then(|by| context.state.holder_name(by));
        let why = name.map(|name| format!("{name} cancelled its run"));
        context.cancel_jobs(id, force, &why.unwrap_or_default());
        context.settle(id);
        Ok(Reply::Done)
    }
}

/// Returns the jobs that would survive a cancel without `force`. Omits groups. Includes undecided jobs,
/// whose conditions are evaluated later.
#[must_use]
pub fn jobs_surviving_cancel(state: &ClusterState, run: RunId) -> Vec<JobId> {
    // Apply the cancel to a copy of the state, so that the answer always matches a real cancel.
    let mut after = state.clone();
    after.apply(0, &Entry::new(state.now, CancelRun { run, force: false }.into()));
    let jobs = after.jobs_of(run).filter(|(_, job)| !matches!(job.form, JobForm::Group { .. }));
    jobs.filter(|(_, job)| job.outcome().is_none() && !job.cancel_requested).map(|(id, _)| id).collect()
}

impl ApplyContext<'_> {
    /// Cancels all jobs of a run. The caller must settle the run afterwards.
    pub(super) fn cancel_jobs(&mut self, id: RunId, force: bool, why: &str) {
        if self.state.runs.update(&id, |run| std::mem::replace(&mut run.cancel_requested, true))
            == Some(false)
        {
            self.run_changed(id, RunChange::CancelRequested);
        }
        // Resume the run, because a paused container cannot shut down gracefully.
        if self.state.paused_runs.remove(&id).is_some() {
            self.run_changed(id, RunChange::Resumed);
        }
        let jobs: Vec<_> = self.state.jobs_of(id).map(|(id, _)| id).collect();
        for job in jobs {
            self.cancel_job_or_group(job, force, why);
        }
    }

    /// Cancels a job, or all members of a group, even if they have `survives_cancel`. The caller must settle the run
    /// afterwards.
    pub(super) fn cancel_job(&mut self, id: JobId, why: &str) {
        self.cancel_job_or_group(id, true, why);
    }

    /// Cancels a job or a group's members. Leaves jobs that run after a cancel alone, unless `force` is set.
    fn cancel_job_or_group(&mut self, id: JobId, force: bool, why: &str) {
        if !force && self.state.runs_after_cancel(id) {
            return;
        }
        let Some(job) = self.state.jobs.get(&id).filter(|job| job.outcome().is_none()).cloned() else {
            return;
        };
        self.record_reason(id, why);
        if !job.cancel_requested && matches!(job.state, JobState::Placed | JobState::Running | JobState::Open)
        {
            self.record_change(job.to_change(id, JobChange::CancelRequested));
        }
        match job.state {
            JobState::Finished(_) => {}
            JobState::Placed | JobState::Running => {
                let attempt = job.attempt_id(id);
                let node = job.node;
                let fence = job.fence;
                self.state.jobs.update(&id, |job| job.cancel_requested = true);
                self.effects.push(Effect::CancelAttempt { node, attempt, fence });
            }
            JobState::Waiting(_) | JobState::Queued | JobState::Held | JobState::Deciding => {
                self.state.jobs.update(&id, |job| job.cancel_requested = true);
                self.move_job(id, JobState::Finished(Outcome::Cancelled));
            }
            JobState::Open => {
                self.state.jobs.update(&id, |job| job.cancel_requested = true);
                let members: Vec<_> = self.state.members(id.run, id.index).map(|(id, _)| id).collect();
                for member in members {
                    self.cancel_job_or_group(member, force, why);
                }
            }
        }
    }
}
