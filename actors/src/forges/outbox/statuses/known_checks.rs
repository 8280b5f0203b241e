//! Remembers the checks that this leader has sent to GitHub, so that it neither looks them up nor repeats
//! them.
//!
//! A GitHub App reports checks instead of statuses. A check is created once and then updated, so the sender
//! must know whether it exists. If this leader cannot know that, the check is [`KnownCheck::Unknown`], and
//! GitHub is asked.

use std::collections::HashMap;
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{RepoId, Run, Timestamp};
use forge_api::github::KnownCheck;
use tokio::sync::Mutex;

use super::subject::Subject;

/// The checks of a run are remembered until it has ended, and at least this long after it was created.
const MEMORY_MILLIS: u64 = 3600 * 1000;

/// A request that sends the check holds this lock, and updates what is known.
pub(super) type SharedCheck = Arc<Mutex<KnownCheck>>;

pub(super) struct KnownChecks {
    /// This leader knows all checks of the runs that were created after this time. No other leader has
    /// reported those runs, and nothing about them was forgotten.
    complete_after: Timestamp,
    by_subject_and_name: HashMap<(Subject, String), SharedCheck>,
    by_commit: HashMap<(RepoId, String), CombinedCheck>,
}

/// The check with the verdict of a whole commit.
struct CombinedCheck {
    first_needed_at: Timestamp,
    check: SharedCheck,
}

impl KnownChecks {
    pub(super) fn new(state: &ClusterState) -> Self {
        Self { complete_after: state.now, by_subject_and_name: HashMap::new(), by_commit: HashMap::new() }
    }

    /// Returns what is known about the check of a run or job.
    pub(super) fn get(&mut self, state: &ClusterState, subject: Subject, name: &str) -> SharedCheck {
        let knows_all =
            state.runs.get(&subject.run()).is_some_and(|run| run.created_at > self.complete_after);
        let initial = if knows_all { KnownCheck::Absent } else { KnownCheck::Unknown };

        let entry = self.by_subject_and_name.entry((subject, name.to_owned()));
        Arc::clone(entry.or_insert_with(|| Arc::new(Mutex::new(initial))))
    }

    /// Returns what is known about a commit's combined check. It always begins as unknown, because an earlier
    /// event may have reported on the same commit.
    pub(super) fn combined(&mut self, state: &ClusterState, repo: RepoId, commit: &str) -> SharedCheck {
        let entry = self.by_commit.entry((repo, commit.to_owned()));
        let combined = entry
            .or_insert_with(|| CombinedCheck { first_needed_at: state.now, check: SharedCheck::default() });
        Arc::clone(&combined.check)
    }

    pub(super) fn forget_old(&mut self, state: &ClusterState) {
        let memory_start = Timestamp(state.now.0.saturating_sub(MEMORY_MILLIS));
        self.complete_after = self.complete_after.max(memory_start);

        let is_recent = |run: &Run| run.outcome.is_none() || run.created_at > self.complete_after;
        self.by_subject_and_name
            .retain(|(subject, _), _| state.runs.get(&subject.run()).is_some_and(is_recent));
        self.by_commit.retain(|_, combined| state.now.0.abs_diff(combined.first_needed_at.0) < MEMORY_MILLIS);
    }
}
