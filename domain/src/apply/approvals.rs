//! Holds runs from forks until somebody approves them.

use super::{Answer, Applying, not_found, wrong_state};
use crate::{Reply, RunChange, RunId, limits, shared};

impl Applying<'_> {
    pub(super) fn approve_run(&mut self, id: RunId, sender: &str) -> Answer {
        let run = self.state.runs.get(&id).ok_or_else(|| not_found("run", id))?;
        if run.outcome.is_some() {
            return Err(wrong_state(format!("run {id}"), "finished", "approving it"));
        }
        if self.state.unapproved.remove(&id).is_some() {
            self.state.approved.insert(id, shared(sender));
            self.run_changed(id, RunChange::Approved);
            // Join the concurrency group only now, so that an unapproved run blocks nobody.
            self.claim_of_run(id);
            self.notice(id, None);
            self.settle(id);
        }
        Ok(Reply::Done)
    }

    /// Cancels the oldest unapproved run if there are too many, so that strangers cannot fill the queue.
    pub(super) fn make_room_for_unapproved(&mut self, new: RunId) {
        let repo = |id: &RunId| self.state.runs.get(id).and_then(|run| run.repo);
        let waiting = self.state.unapproved.iter().map(|(id, ())| *id);
        let waiting: Vec<_> = waiting.filter(|id| repo(id) == repo(&new)).collect();
        if waiting.len() >= limits::MAX_UNAPPROVED
            && let Some(first) = waiting.first().copied()
        {
            self.cancel_jobs(first, true, "too many runs of forks wait for approval");
            self.touched.push(first);
        }
    }
}
