//! Pauses and resumes runs. Jobs of a paused run are not placed. Each node pauses its running containers by
//! itself, and then reports it.

use domain::{
    AttemptId, JobChange, JobId, JobState, Pause, Refusal, Reply, Right, RunChange, RunId, Subject,
    Timestamp, not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, Effect};

/// Pauses a run: its jobs are not placed, and its running containers are paused. Succeeds if the run is
/// already paused. Refused if it is finished.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseRun {
    pub run: RunId,
    pub sender: String,
}

impl ApplyCommand for PauseRun {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::Run(self.run))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { run: id, ref sender } = *self;
        context.check_run_is_open(id, "pausing it")?;
        if !context.state.paused_runs.contains(&id) {
            let pause = Pause { at: context.state.now, sender: sender.to_owned() };
            context.state.paused_runs.insert(id, pause);
            context.run_changed(id, RunChange::Paused);
            context.hold_queued(id);
            context.emit_pause_effects(id, true);
        }
        Ok(Reply::Done)
    }
}

/// Resumes a paused run. Succeeds if the run is not paused. Refused if it is finished.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResumeRun {
    pub run: RunId,
}

impl ApplyCommand for ResumeRun {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::Run(self.run))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let id = self.run;
        context.check_run_is_open(id, "resuming it")?;
        if context.state.paused_runs.remove(&id).is_some() {
            context.run_changed(id, RunChange::Resumed);
            context.settle(id);
            context.emit_pause_effects(id, false);
        }
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    fn check_run_is_open(&self, id: RunId, wanted: &str) -> Result<(), Refusal> {
        let run = self.state.runs.get(&id).ok_or_else(|| not_found("run", id))?;
        if run.outcome.is_some() {
            return Err(wrong_state(format!("run {id}"), "finished", wanted));
        }
        Ok(())
    }

    fn hold_queued(&mut self, run: RunId) {
        let jobs = self.state.runs.get(&run).map_or(0, |run| run.jobs);
        for index in 0..jobs {
            let id = JobId { run, index };
            if self.state.jobs.get(&id).is_some_and(|job| job.state == JobState::Queued) {
                self.move_job(id, JobState::Held);
            }
        }
    }

    fn emit_pause_effects(&mut self, run: RunId, pause: bool) {
        let jobs = self.state.runs.get(&run).map_or(0, |run| run.jobs);
        for index in 0..jobs {
            let id = JobId { run, index };
            if let Some(job) = self.state.jobs.get(&id)
                && matches!(job.state, JobState::Placed | JobState::Running)
            {
                let attempt = job.attempt_id(id);
                self.effects.push(Effect::PauseAttempt { attempt, pause });
            }
        }
    }

    /// Records that a node has paused or resumed an attempt.
    pub(super) fn attempt_paused(&mut self, attempt: AttemptId, since: Option<Timestamp>) {
        let is_change = match since {
            Some(at) if !self.state.paused_attempts.contains(&attempt) => {
                self.state.paused_attempts.insert(attempt, at);
                true
            }
            Some(_) => false,
            None => self.state.paused_attempts.remove(&attempt).is_some(),
        };
        if is_change {
            self.job_changed(attempt.job, since.map_or(JobChange::Resumed, |_| JobChange::Paused));
            self.effects.push(Effect::AttemptPaused { attempt, paused: since.is_some() });
        }
    }
}
