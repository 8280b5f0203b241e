//! Finds the runs of some repositories without a scan of all runs.

use std::collections::BinaryHeap;
use std::ops::Bound;

use crate::table::Tree;
use crate::{ClusterState, RepoId, Run, RunId};

/// Derived from the table `runs`. It is neither stored nor hashed, but rebuilt when a state is loaded. Ad hoc runs
/// are left out: whoever may list them scans all runs.
#[derive(Debug, Clone, Default)]
pub struct RunIndex(Tree<(RepoId, RunId), ()>);

impl PartialEq for RunIndex {
    fn eq(&self, other: &Self) -> bool {
        self.0.iter().eq(other.0.iter())
    }
}

impl RunIndex {
    pub(crate) fn add(&mut self, id: RunId, run: &Run) {
        if let Some(repo) = run.repo {
            self.0.insert((repo, id), ());
        }
    }

    pub(crate) fn remove(&mut self, id: RunId, run: &Run) {
        if let Some(repo) = run.repo {
            self.0.remove(&(repo, id));
        }
    }

    fn newest(&self, repo: RepoId, end: Bound<RunId>) -> Option<(RunId, RepoId)> {
        let end = match end {
            Bound::Unbounded => Bound::Included((repo, RunId(u128::MAX))),
            end => end.map(|id| (repo, id)),
        };
        self.0.range((Bound::Included((repo, RunId(0))), end)).next_back().map(|((_, id), ())| (*id, repo))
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

    pub(crate) fn rebuild_run_index(&mut self) {
        self.run_index = RunIndex::default();
        for (id, run) in self.runs.iter() {
            self.run_index.add(*id, run);
        }
    }
}
