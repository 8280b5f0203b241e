//! Finds the runs of some repositories, of one commit or of one target, without a scan of all runs.

use std::collections::BinaryHeap;
use std::ops::Bound;

use domain::{RepoId, Run, RunId, RunOrder};
use siphasher::sip::SipHasher13;

use crate::{ClusterState, Tree};

/// Derived from the tables `runs` and `run_orders`. It is neither stored nor hashed, but rebuilt when a state is loaded. Ad hoc runs
/// are left out: whoever may list them scans all runs.
#[derive(Debug, Clone, Default)]
pub struct RunIndex {
    by_repo: Tree<(RepoId, RunId), ()>,
    /// By a hash of the commit that the run reports on.
    by_commit: Tree<(u64, RunId), ()>,
    /// Only open runs.
    by_target: Tree<(TargetLine, NumberedRun), ()>,
}

/// The runs with one of [`domain::QueueHints::targets`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TargetLine {
    repo: Option<RepoId>,
    target: u64,
    /// Whether they have [`RunOrder::since`]. A long queue from before release 0.7 must not hide those that do.
    is_ranked: bool,
}

/// Sorts runs by their creation. Ids alone do not, because they come from the clocks of different nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct NumberedRun {
    number: u64,
    pub id: RunId,
}

fn commit_hash(commit: &str) -> Option<u64> {
    (!commit.is_empty()).then(|| SipHasher13::new().hash(commit.as_bytes()))
}

impl PartialEq for RunIndex {
    fn eq(&self, other: &Self) -> bool {
        self.by_repo.iter().eq(other.by_repo.iter())
            && self.by_commit.iter().eq(other.by_commit.iter())
            && self.by_target.iter().eq(other.by_target.iter())
    }
}

impl RunIndex {
    pub(crate) fn add(&mut self, id: RunId, run: &Run) {
        if let Some(repo) = run.repo {
            self.by_repo.insert((repo, id), ());
        }
        if let Some(hash) = commit_hash(run.event.status_commit()) {
            self.by_commit.insert((hash, id), ());
        }
    }

    pub fn remove(&mut self, id: RunId, run: &Run) {
        if let Some(repo) = run.repo {
            self.by_repo.remove(&(repo, id));
        }
        if let Some(hash) = commit_hash(run.event.status_commit()) {
            self.by_commit.remove(&(hash, id));
        }
    }

    fn newest(&self, repo: RepoId, end: Bound<RunId>) -> Option<(RunId, RepoId)> {
        let end = match end {
            Bound::Unbounded => Bound::Included((repo, RunId(u128::MAX))),
            end => end.map(|id| (repo, id)),
        };
        self.by_repo
            .range((Bound::Included((repo, RunId(0))), end))
            .next_back()
            .map(|((_, id), ())| (*id, repo))
    }
}

impl ClusterState {
    /// Returns the runs of these repositories up to `end`, newest first. Cost: O(repositories) for the first.
    pub fn runs_of(
        &self,
        repos: impl IntoIterator<Item = RepoId>,
        end: Bound<RunId>,
    ) -> impl Iterator<Item = (RunId, &Run)> {
        let index = &self.run_index;
        let mut newest = BinaryHeap::from_iter(repos.into_iter().filter_map(|repo| index.newest(repo, end)));
        std::iter::from_fn(move || {
            let (id, repo) = newest.pop()?;
            newest.extend(index.newest(repo, Bound::Excluded(id)));
            Some((id, self.runs.get(&id)?))
        })
    }

    /// Returns the runs of the same repository that report on the same commit as this one.
    pub fn runs_of_same_commit<'a>(&'a self, run: &'a Run) -> impl Iterator<Item = (RunId, &'a Run)> {
        self.runs_reporting_on(run.repo, run.event.status_commit())
    }

    pub fn runs_reporting_on<'a>(
        &'a self,
        repo: Option<RepoId>,
        commit: &'a str,
    ) -> impl Iterator<Item = (RunId, &'a Run)> {
        let with_hash = |hash| self.run_index.by_commit.range((hash, RunId(0))..=(hash, RunId(u128::MAX)));
        let ids = commit_hash(commit).into_iter().flat_map(with_hash).map(|((_, id), ())| *id);
        ids.filter_map(|id| Some((id, self.runs.get(&id)?))).filter(move |(id, other)| {
            other.repo == repo && other.event.status_commit() == commit && self.purpose(*id).reports_result()
        })
    }

    /// Returns the nearest earlier open runs for each of a run's targets: one with [`RunOrder::since`], and one without.
    #[must_use]
    pub fn previous_with_targets(&self, id: RunId) -> Vec<NumberedRun> {
        let first = NumberedRun { number: 0, id: RunId(0) };
        let found = self
            .keys_in_both_lines(id)
            .into_iter()
            .filter_map(|(line, own)| self.run_index.by_target.range((line, first)..(line, own)).next_back());
        found.map(|((_, run), ())| *run).collect()
    }

    /// Like [`Self::previous_with_targets`], for later runs.
    #[must_use]
    pub fn next_with_targets(&self, id: RunId) -> Vec<NumberedRun> {
        let last = NumberedRun { number: u64::MAX, id: RunId(u128::MAX) };
        let found = self.keys_in_both_lines(id).into_iter().filter_map(|(line, own)| {
            self.run_index
                .by_target
                .range((Bound::Excluded((line, own)), Bound::Included((line, last))))
                .next()
        });
        found.map(|((_, run), ())| *run).collect()
    }

    /// Every change of a run's targets or of its `since` must go through here.
    pub fn put_run_order(&mut self, id: RunId, order: RunOrder) {
        self.unindex_targets(id);
        self.run_orders.insert(id, order);
        self.index_targets(id);
    }

    /// Call it just before a run finishes.
    pub fn unindex_targets(&mut self, id: RunId) {
        for key in self.target_keys(id) {
            self.run_index.by_target.remove(&key);
        }
    }

    fn index_targets(&mut self, id: RunId) {
        for key in self.target_keys(id) {
            self.run_index.by_target.insert(key, ());
        }
    }

    fn target_keys(&self, id: RunId) -> Vec<(TargetLine, NumberedRun)> {
        let Some(order) = self.run_orders.get(&id) else { return Vec::new() };
        let Some(run) = self.runs.get(&id).filter(|run| run.outcome.is_none()) else { return Vec::new() };
        let own = NumberedRun { number: run.number, id };
        let is_ranked = order.since.is_some();
        order
            .hints
            .targets
            .iter()
            .map(|&target| (TargetLine { repo: run.repo, target, is_ranked }, own))
            .collect()
    }

    fn keys_in_both_lines(&self, id: RunId) -> Vec<(TargetLine, NumberedRun)> {
        let keys = self.target_keys(id).into_iter();
        keys.flat_map(|(line, own)| [false, true].map(|is_ranked| (TargetLine { is_ranked, ..line }, own)))
            .collect()
    }

    pub(crate) fn rebuild_run_index(&mut self) {
        self.run_index = RunIndex::default();
        for (id, run) in self.runs.iter() {
            self.run_index.add(*id, run);
        }
        for (id, _) in self.run_orders.clone().iter() {
            self.index_targets(*id);
        }
    }
}
