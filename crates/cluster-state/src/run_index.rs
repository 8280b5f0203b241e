//! Finds the runs of some repositories, or of one commit, without a scan of all runs.

use std::collections::BinaryHeap;
use std::ops::Bound;

use domain::{RepoId, Run, RunId};
use siphasher::sip::SipHasher13;

use crate::{ClusterState, Tree};

/// Derived from the table `runs`. It is neither stored nor hashed, but rebuilt when a state is loaded. Ad hoc runs
/// are left out: whoever may list them scans all runs.
#[derive(Debug, Clone, Default)]
pub struct RunIndex {
    by_repo: Tree<(RepoId, RunId), ()>,
    /// By a hash of the commit that the run reports on.
    by_commit: Tree<(u64, RunId), ()>,
}

fn commit_hash(commit: &str) -> Option<u64> {
    (!commit.is_empty()).then(|| SipHasher13::new().hash(commit.as_bytes()))
}

impl PartialEq for RunIndex {
    fn eq(&self, other: &Self) -> bool {
        self.by_repo.iter().eq(other.by_repo.iter()) && self.by_commit.iter().eq(other.by_commit.iter())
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

    pub(crate) fn rebuild_run_index(&mut self) {
        self.run_index = RunIndex::default();
        for (id, run) in self.runs.iter() {
            self.run_index.add(*id, run);
        }
    }
}
