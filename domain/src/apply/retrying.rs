//! Retries failed jobs that ask for it, after a wait.

use super::{Answer, Applying, invalid, not_found};
use crate::{Effect, JobId, Outcome, Reply, Timestamp};

impl Applying<'_> {
    /// Ends an attempt whose job is tried again. Returns false and changes nothing if the job is not tried
    /// again.
    pub(super) fn try_again(&mut self, id: JobId, outcome: Outcome, reason: &str) -> bool {
        let (fence, now) = (self.fence, self.state.now);
        let wanted = |job: &&crate::Job| {
            !job.cancel_requested && job.retry.again(outcome, job.losses + job.failures + 1)
        };
        let Some(job) = self.state.jobs.get(&id).filter(wanted) else { return false };
        let wait = job.retry.backoff_millis(job.failures + 1);
        self.state.jobs.update(&id, |job| {
            job.failures += 1;
            job.fence = fence;
        });
        self.end_attempt(id, outcome, reason);
        if wait > 0 {
            self.state.backoffs.insert(id, Timestamp(now.0 + wait));
            self.effects.push(Effect::WakeClock);
        }
        self.admit(id);
        true
    }

    /// Lets a job continue after it has waited long enough.
    pub(super) fn end_backoff(&mut self, id: JobId) -> Answer {
        let until = *self.state.backoffs.get(&id).ok_or_else(|| not_found("backoff of job", id))?;
        if until > self.state.now {
            return Err(invalid("job", format!("{id} must wait for {} ms", until.0 - self.state.now.0)));
        }
        self.state.backoffs.remove(&id);
        self.settle(id.run);
        Ok(Reply::Done)
    }
}
