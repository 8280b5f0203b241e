//! Ends attempts, and requeues jobs whose attempt was lost.

use domain::{AttemptId, BootId, Fence, JobId, JobState, NodeId, Outcome, Reply, not_found};
use serde::{Deserialize, Serialize};

use super::flaky_tests::record_flakes;
use super::machine_lessons::{note_lost_job, note_work};
use super::usage::count_usage;
use super::{ApplyCommand, ApplyContext, ApplyResult, truncate_reason};
use crate::{Authority, Effect};

/// A faulty worker could drain itself and start again without end.
const MAX_DRAINED_ATTEMPTS: u16 = 100;

/// Ends attempts on a silent node as lost, although they may still run there. An attempt that has ended or got its mark
/// meanwhile is left alone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbandonAttempts {
    pub node: NodeId,
    pub attempts: Vec<(AttemptId, Fence)>,
    /// The process whose lease has expired, and is not renewed while these attempts are open. Marked attempts then end
    /// too, unless the node has registered again.
    pub expired: Option<BootId>,
}

impl ApplyCommand for AbandonAttempts {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let node = context.state.nodes.get(&self.node).ok_or_else(|| not_found("node", self.node))?;
        let reason = format!("node {} stopped answering", node.name);
        let has_expired = self.expired == Some(node.boot);

        for (attempt, fence) in &self.attempts {
            let is_open = context.check_open(*attempt, *fence, self.node).is_ok();
            if is_open && (has_expired || context.state.may_abandon(attempt.job)) {
                context.lose_attempt(attempt.job, &reason);
            }
        }
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Ends an attempt because its node is gone or in trouble. The job returns to the front of the queue,
    /// unless it was cancelled or has been lost too often. (A job that is lost often may itself be what
    /// breaks the nodes.)
    ///
    /// An attempt that a node ends at its drain deadline does not count as a loss, because the job did not
    /// cause it. This cannot repeat forever, because a draining node takes no new jobs.
    ///
    /// A job with a mark ends here, because nobody knows how far it got.
    pub(super) fn lose_attempt(&mut self, id: JobId, reason: &str) {
        let fence = self.fence;
        let now = self.state.now;
        let job = self.state.jobs.get(&id);
        let node = job.and_then(|job| self.state.nodes.get(&job.node));
        let is_endless =
            job.is_some_and(|job| job.attempts >= MAX_DRAINED_ATTEMPTS && self.state.is_worker(job.node));
        let counts = is_endless || !node.is_some_and(|node| node.is_past_drain_deadline(now));
        let may_have_acted = job.is_some_and(|job| self.state.ends_if_lost(id, job));
        let Some((node, losses, cancelled, lost_too_often)) = self.state.jobs.update(&id, |job| {
            job.losses += u16::from(counts);
            job.fence = fence;
            let again = !counts || job.retry.should_retry(Outcome::Lost, job.losses + job.failures);
            (job.node, job.losses, job.cancel_requested, !again)
        }) else {
            return;
        };
        if may_have_acted && !cancelled {
            let reason =
                format!("{reason}; {}: check what it has done, then rerun it", self.why_not_again(id));
            self.end_attempt(id, Outcome::Lost, &reason);
        } else if lost_too_often && !cancelled {
            let reason = format!(
                "lost {losses} times, on whichever node it was tried, and not tried again; last: {reason}"
            );
            self.end_attempt(id, Outcome::Lost, &reason);
        } else {
            self.end_attempt(id, Outcome::Lost, reason);
        }
        if counts && !self.has_lost_memory(id) {
            self.effects.push(Effect::AttemptLost { node });
            note_lost_job(self.state, node);
        }
        match (cancelled, lost_too_often || may_have_acted) {
            (true, _) => self.move_job(id, JobState::Finished(Outcome::Cancelled)),
            (false, true) => self.move_job(id, JobState::Finished(Outcome::Lost)),
            (false, false) => self.admit(id),
        }
        self.reserve_lost_memory(id);
        self.settle(id.run);
    }

    fn why_not_again(&self, id: JobId) -> String {
        let Some(mark) = self.state.mark_of(id) else {
            // Only the logs of releases without marks get here.
            return "a deployment that has started is not tried again".to_owned();
        };

        let attempt = self.state.jobs.get(&id).and_then(|job| self.state.attempts.get(&job.attempt_id(id)));
        let last_begun = attempt.and_then(|one| one.steps.iter().rposition(|step| step.started_at.0 > 0));
        let later = last_begun.filter(|last| *last > usize::from(mark.step));
        let progress =
            later.map(|last| format!(" It was last seen in step {}.", last + 1)).unwrap_or_default();
        format!("{}.{progress} The job is not tried again", mark.describe())
    }

    /// Records the outcome of the job's current attempt. Does not change the job's state.
    pub(super) fn end_attempt(&mut self, id: JobId, outcome: Outcome, reason: &str) {
        let Some(attempt) = self.state.jobs.get(&id).map(|job| job.attempt_id(id)) else { return };
        let now = self.state.now;
        self.state.paused_attempts.remove(&attempt);
        self.state.kept_attempts.remove(&attempt);
        if let Some(node) = self.state.jobs.get(&id).filter(|_| outcome != Outcome::Lost).map(|job| job.node)
        {
            note_work(self.state, node);
        }
        self.state.attempts.update(&attempt, |attempt| {
            attempt.outcome = Some(outcome);
            attempt.finished_at = now;
            attempt.reason = truncate_reason(reason);
        });
        count_usage(self.state, attempt);
        record_flakes(self.state, attempt);
    }
}
