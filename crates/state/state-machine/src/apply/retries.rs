//! Retries failed jobs according to their retry settings, after a backoff.

use domain::{JobId, Outcome, Reply, Timestamp, invalid, not_found};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, Effect};

/// Releases a job whose retry backoff or environment wait timer has elapsed. Refused before that time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndBackoff {
    pub job: JobId,
}

impl ApplyCommand for EndBackoff {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let id = self.job;
        let until = *context.state.backoffs.get(&id).ok_or_else(|| not_found("backoff of job", id))?;
        if until > context.state.now {
            return Err(invalid("job", format!("{id} must wait for {} ms", until.0 - context.state.now.0)));
        }
        context.state.backoffs.remove(&id);
        context.settle(id.run);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Ends the attempt and schedules a retry, if the job's retry settings allow it or only flaky tests have
    /// failed. Otherwise returns false and changes nothing.
    pub(super) fn schedule_retry(&mut self, id: JobId, outcome: Outcome, reason: &str) -> bool {
        let fence = self.fence;
        let now = self.state.now;
        let wanted = |job: &&domain::Job| {
            let is_flaky = outcome == Outcome::Failed && self.state.is_due_flaky_retry(id, job);
            !job.cancel_requested
                && (is_flaky || job.retry.should_retry(outcome, job.losses + job.failures + 1))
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
}
