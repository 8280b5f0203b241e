//! Holds runs, such as those from forks, until somebody approves them.

use domain::{
    ApprovalCause, Capability, JobId, Reply, Review, Right, RunChange, RunId, Subject, limits, not_found,
    shared_str, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Approves a run so that it can start. Does nothing if the run needs no approval. Refused if the run is
/// finished, or if only its jobs wait for approval.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApproveRun {
    pub run: RunId,
    pub sender: String,
}

impl ApplyCommand for ApproveRun {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::Run(self.run))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { run: id, ref sender } = *self;
        let run = context.state.runs.get(&id).ok_or_else(|| not_found("run", id))?;
        if run.outcome.is_some() {
            return Err(wrong_state(format!("run {id}"), "finished", "approving it"));
        }
        context.state.check_active(run.repo, "approving a run")?;
        context.state.check_may_release(id, context.token)?;
        if !context.state.unapproved.contains(&id) && context.approve_repeats(id) {
            context.run_changed(id, RunChange::Approved);
            context.queue_run_status(id, None);
            context.settle(id);
            return Ok(Reply::Done);
        }
        let is_open = |job: &JobId| context.state.reviews.get(job).is_some_and(Review::is_open);
        if context.has(Capability::StrictReviews)
            && !context.state.unapproved.contains(&id)
            && let Some(job) = context.state.jobs_of(id).map(|(job, _)| job).find(is_open)
        {
            let wanted = format!("approving the whole run; use `troupe job approve {job}`");
            return Err(wrong_state(format!("run {id}"), "waiting for the review of a job", &wanted));
        }
        if context.state.unapproved.remove(&id).is_some() {
            context.state.approved.insert(id, shared_str(sender));
            context.run_changed(id, RunChange::Approved);
            // Join the concurrency group only now, so that an unapproved run blocks nobody.
            context.join_run_group(id);
            context.queue_run_status(id, None);
            context.settle(id);
        }
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Cancels the repository's oldest unapproved run if there are too many, so that forks cannot fill the
    /// queue.
    pub(super) fn evict_oldest_unapproved(&mut self, new: RunId) {
        let repo = |id: &RunId| self.state.runs.get(id).and_then(|run| run.repo);
        let waiting = self.state.unapproved.iter().map(|(id, ())| *id);
        let waiting: Vec<_> = waiting.filter(|id| repo(id) == repo(&new)).collect();
        if waiting.len() >= limits::MAX_UNAPPROVED
            && let Some(first) = waiting.first().copied()
        {
            let is_of_fork = |run: &domain::Run| match run.event.approval_cause(true) {
                // Older releases say the same of a long chain, and all nodes must store the same reason.
                Some(ApprovalCause::Fork | ApprovalCause::LongChain) | None => true,
                Some(_) => false,
            };
            let why = match self.state.runs.get(&first).is_some_and(|run| !is_of_fork(run)) {
                true => "too many runs wait for approval",
                false => "too many runs of forks wait for approval",
            };
            self.cancel_jobs(first, true, why);
            self.runs_to_settle.push(first);
        }
    }
}
