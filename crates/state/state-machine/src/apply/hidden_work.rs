//! Stops hidden work for the jobs that wait for its room (docs/adr/0090).

use domain::{JobId, JobState, Outcome, Reply};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, Effect};

/// A hidden job that is displaced in this attempt or a later one gives up. The next job that misses its snapshot asks
/// again, with a newer commit.
pub const MAX_HIDDEN_ATTEMPTS: u16 = 10;

/// Stops hidden jobs, whatever the policy says about preemption. It reserves nothing, because the planner serves every
/// other job before hidden ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DisplaceHiddenWork {
    /// Those that the state has overtaken are ignored.
    pub displacements: Vec<Displacement>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Displacement {
    pub hidden: JobId,
    /// The queued job that needs the room.
    pub by: JobId,
}

impl ApplyCommand for DisplaceHiddenWork {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        for &Displacement { hidden, by } in &self.displacements {
            let state = &mut *context.state;
            let Some(job) = state.jobs.get(&hidden) else { continue };
            let is_running =
                state.tally.hidden.get(&job.victim_key(hidden)).is_some() && !state.must_stop(hidden);
            let is_waiting = state.jobs.get(&by).is_some_and(|other| other.state == JobState::Queued);
            if !is_running || !is_waiting {
                continue;
            }

            let attempt = job.attempt_id(hidden);
            context.effects.push(Effect::CancelAttempt { node: job.node, attempt, fence: job.fence });
            state.preempted.insert(hidden, by);
        }
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Queues a displaced hidden job again, or lets it give up. Its node kills it, so no outcome counts as a failure.
    /// Returns false and changes nothing if the attempt was not displaced, or has done its work.
    pub(super) fn end_displaced(&mut self, id: JobId, outcome: Outcome) -> bool {
        let Some(by) = self.state.preempted.get(&id).copied() else { return false };
        let job = self.state.jobs.get(&id).filter(|job| *job.is_hidden && !job.cancel_requested);
        let Some(job) = job.filter(|_| outcome != Outcome::Succeeded) else { return false };
        let gives_up = job.attempts >= MAX_HIDDEN_ATTEMPTS;

        let fence = self.fence;
        self.state.jobs.update(&id, |job| job.fence = fence);
        self.end_attempt(id, Outcome::Cancelled, &format!("it gave its room to job {by}"));

        if gives_up {
            self.move_job(id, JobState::Finished(Outcome::Cancelled));
        } else {
            self.admit(id);
        }
        true
    }
}
