//! Remembers the checks that this leader has sent to GitHub, so that it neither looks them up nor repeats them.

use std::collections::HashMap;
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{RepoId, Run, Timestamp};
use forge_api::github::KnownCheck;
use tokio::sync::Mutex;

use super::message::Subject;

/// The checks of a run are remembered until it has ended, and at least this long after it was created.
const MEMORY_MILLIS: u64 = 3600 * 1000;

pub(super) type SharedCheck = Arc<Mutex<KnownCheck>>;

pub(super) struct KnownChecks {
    /// Nothing is forgotten about the runs that were created after this time, and no other leader has reported them.
    complete_after: Timestamp,
    by_subject_and_name: HashMap<(Subject, String), SharedCheck>,
    /// The combined checks, each with the time when it was first needed.
    by_commit: HashMap<(RepoId, String), (Timestamp, SharedCheck)>,
}

impl KnownChecks {
    pub(super) fn new(state: &ClusterState) -> Self {
        Self { complete_after: state.now, by_subject_and_name: HashMap::new(), by_commit: HashMap::new() }
    }

    pub(super) fn get(&mut self, state: &ClusterState, subject: Subject, name: &str) -> SharedCheck {
        let is_new = state.runs.get(&subject.run()).is_some_and(|run| run.created_at > self.complete_after);
        let first = || Arc::new(Mutex::new(if is_new { KnownCheck::Absent } else { KnownCheck::Unknown }));
        Arc::clone(self.by_subject_and_name.entry((subject, name.to_owned())).or_insert_with(first))
    }

    /// An earlier event may have reported on the commit, so its check is looked up once.
    pub(super) fn combined(&mut self, state: &ClusterState, repo: RepoId, commit: &str) -> SharedCheck {
        let entry = self.by_commit.entry((repo, commit.to_owned()));
        Arc::clone(&entry.or_insert_with(|| (state.now, SharedCheck::default())).1)
    }

    pub(super) fn forget_old(&mut self, state: &ClusterState) {
        let limit = self.complete_after.max(Timestamp(state.now.0.saturating_sub(MEMORY_MILLIS)));
        let is_recent = |run: &Run| run.outcome.is_none() || run.created_at > limit;
        self.by_subject_and_name
            .retain(|(subject, _), _| state.runs.get(&subject.run()).is_some_and(is_recent));
        self.by_commit.retain(|_, (since, _)| state.now.0.abs_diff(since.0) < MEMORY_MILLIS);
        self.complete_after = limit;
    }
}
