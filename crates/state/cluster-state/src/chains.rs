//! Finds runs that start each other, as when a job pushes with a stored token (docs/adr/0064).
//!
//! A forge does not say which job has caused an event. So a run counts as the cause if the event has the same sender, and
//! came while a job of that run had credentials.

use std::ops::Bound;

use domain::{Delivery, EventKind, Repo, Run, RunId};

use crate::ClusterState;

/// How long after a run's end the event of its last step may arrive.
const LATE_EVENT_MILLIS: u64 = 30_000;

const MAX_SEARCHED_RUNS: usize = 200;

/// The sender of GitHub's merges, which can follow each other all day.
const MERGE_QUEUE: &str = "github-merge-queue[bot]";

impl ClusterState {
    /// Returns how many runs in a row may have led to a delivery. Of several possible causes it takes the one with the
    /// shortest chain, so that a burst of events counts as one link.
    #[must_use]
    pub fn chain_length(&self, delivery: &Delivery) -> u8 {
        let event = &delivery.event;
        let at = delivery.accepted_at;
        let Some(repo) = self.repos.get(&delivery.repo).filter(|_| !event.is_trial()) else { return 0 };
        // Whoever approves a run vouches for what came before it.
        let length =
            |id: RunId, run: &Run| if self.approved.contains(&id) { 0 } else { run.event.chain_length() };
        if let Some(cause) = event.cause {
            return self.runs.get(&cause).map_or(0, |run| length(cause, run));
        }
        if matches!(event.kind, EventKind::Schedule | EventKind::MergeGroup) || event.sender == MERGE_QUEUE {
            return 0;
        }
        // Without webhooks, a connection compares one repository each second.
        let is_found = self.was_found(delivery.repo, &event.git_ref, &event.commit);
        let delay = u64::from(*repo.poll_seconds) + if is_found { self.repo_links.len() as u64 } else { 0 };
        let limit = LATE_EVENT_MILLIS + delay * 1000;
        let causes = self.runs_of([delivery.repo], Bound::Unbounded).take(MAX_SEARCHED_RUNS).filter_map(
            |(id, run)| {
                let since_end = if run.outcome.is_some() { at.millis_since(run.finished_at) } else { 0 };
                let is_cause = run.event.sender == event.sender && run.created_at <= at && since_end <= limit;
                (is_cause && self.has_given_credentials(id, repo)).then(|| (since_end, length(id, run)))
            },
        );
        causes.min().map_or(0, |(_, length)| length.saturating_add(1))
    }

    fn has_given_credentials(&self, run: RunId, repo: &Repo) -> bool {
        let mut started = self.jobs_of(run).filter(|(_, job)| job.attempts > 0);
        started.any(|(id, job)| job.environment.is_some() || self.credential_of(id, repo).is_some())
    }
}
