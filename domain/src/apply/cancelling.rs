//! Cancels runs and jobs.

use super::{Answer, Applying, not_found, wrong_state};
use crate::{
    ClusterState, Command, Effect, Entry, JobChange, JobForm, JobId, JobState, Outcome, Reply, RunChange,
    RunId,
};

impl ClusterState {
    /// Whether a job runs even if its run is cancelled. True for `lasting` and undecided jobs, and for
    /// members of a group that is one of these.
    pub(crate) fn lasts(&self, id: JobId) -> bool {
        self.with_groups(id)
            .any(|id| self.jobs.get(&id).is_some_and(|job| job.lasting || job.form == JobForm::Undecided))
    }

    /// The jobs that a cancel without `force` would not end, without groups. Includes undecided jobs, whose
    /// conditions are evaluated later.
    #[must_use]
    pub fn jobs_after_cancel(&self, run: RunId) -> Vec<JobId> {
        // Cancel it in a copy, so that the answer cannot differ from what a cancel does.
        let mut after = self.clone();
        after.apply(0, &Entry::new(self.now, Command::CancelRun { run, force: false }));
        let jobs = after.jobs_of(run).filter(|(_, job)| !matches!(job.form, JobForm::Group { .. }));
        jobs.filter(|(_, job)| job.outcome().is_none() && !job.cancel_requested).map(|(id, _)| id).collect()
    }
}

impl Applying<'_> {
    /// Cancels a run. Jobs that have not started finish at once. Running jobs are told to stop, again at each
    /// call. `lasting` jobs continue, unless `force` is set.
    pub(super) fn cancel_run(&mut self, id: RunId, force: bool) -> Answer {
        let run = self.state.runs.get(&id).ok_or_else(|| not_found("run", id))?;
        if run.outcome.is_some() {
            return Err(wrong_state(format!("run {id}"), "finished", "cancelling it"));
        }
        // A run that has not begun leaves nothing to clean up, so its `lasting` jobs are cancelled too.
        let force = force || self.state.unapproved.contains(&id) || self.state.waits_in_its_group(id);
        let token = self.by.and_then(|by| self.state.tokens.get(&by));
        let why = token.map(|token| format!("token:{} cancelled its run", token.name));
        self.cancel_jobs(id, force, &why.unwrap_or_default());
        self.settle(id);
        Ok(Reply::Done)
    }

    /// Cancels all jobs of a run. The caller must settle the run afterwards.
    pub(super) fn cancel_jobs(&mut self, id: RunId, force: bool, why: &str) {
        if self.state.runs.update(&id, |run| std::mem::replace(&mut run.cancel_requested, true))
            == Some(false)
        {
            self.run_changed(id, RunChange::CancelRequested);
        }
        // A paused container could not stop in an orderly way.
        if self.state.paused_runs.remove(&id).is_some() {
            self.run_changed(id, RunChange::Resumed);
        }
        let jobs: Vec<_> = self.state.jobs_of(id).map(|(id, _)| id).collect();
        for job in jobs {
            self.cancel_one(job, force, why);
        }
    }

    /// Cancels a job, or all members of a group, even if they are `lasting`. The caller must settle the run
    /// afterwards.
    pub(super) fn cancel_job(&mut self, id: JobId, why: &str) {
        self.cancel_one(id, true, why);
    }

    /// Skips `lasting` jobs, unless `force` is set.
    fn cancel_one(&mut self, id: JobId, force: bool, why: &str) {
        if !force && self.state.lasts(id) {
            return;
        }
        let Some(job) = self.state.jobs.get(&id).filter(|job| job.outcome().is_none()).cloned() else {
            return;
        };
        self.because(id, why);
        if !job.cancel_requested && matches!(job.state, JobState::Placed | JobState::Running | JobState::Open)
        {
            self.changed(job.change(id, JobChange::CancelRequested));
        }
        match job.state {
            JobState::Finished(_) => {}
            JobState::Placed | JobState::Running => {
                let attempt = job.attempt_id(id);
                let (node, fence) = (job.node, job.fence);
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
                    self.cancel_one(member, force, why);
                }
            }
        }
    }
}
