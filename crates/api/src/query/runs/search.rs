//! Answers a search from the state and from the index together.

use std::ops::Bound;

use domain::{RepoId, Run, RunId, Subject};
use history::{Condition, Limit, Repos, RunQuery, RunSearch};

use super::{RunQueries, Runs};
use crate::problem::Problem;

/// Number of runs to scan before yielding to other tasks.
const RUNS_PER_TURN: usize = 512;

/// Some runs, newest first, and a snapshot that has them.
pub struct RunList {
    pub ids: Vec<RunId>,
    pub queries: RunQueries,
}

impl RunList {
    pub fn iter(&self) -> impl Iterator<Item = (RunId, &Run)> {
        self.ids.iter().filter_map(|id| Some((*id, self.queries.run(*id)?)))
    }
}

/// Returns a search among the runs of the same repository and workflow. None for an ad hoc run.
pub(super) fn same_workflow(run: &Run, limit: usize) -> Option<RunSearch> {
    Some(RunSearch::in_repo(run.repo?, limit).with(Condition::Path(run.path.to_string())))
}

fn wanted_runs(search: &RunSearch) -> usize {
    match search.limit {
        Limit::Runs(count) | Limit::Jobs(count) => count,
    }
}

impl Runs<'_> {
    /// Returns the newest runs that match. Leaves out side runs.
    pub async fn search(&self, search: RunSearch) -> Result<RunList, Problem> {
        let searches = [search];
        let queries = match self.has_old_runs() {
            true => self.load(self.index_queries(&searches).await).await?,
            false => self.known.clone(),
        };
        Ok(queries.into_list(&searches).await)
    }

    /// Returns what any of the searches finds among the available runs.
    pub async fn search_available(&self, searches: &[RunSearch]) -> RunList {
        self.load_matches(searches).await.into_list(searches).await
    }

    /// Returns the known snapshot with the available old runs that belong in the results.
    pub(super) async fn load_matches(&self, searches: &[RunSearch]) -> RunQueries {
        if !self.has_old_runs() {
            return self.known.clone();
        }
        self.load_available(self.index_queries(searches).await).await
    }

    /// Narrows searches to what the caller may see. If the state has enough matches, only newer old runs can displace
    /// them. Usually there are none, and the index is not read.
    async fn index_queries(&self, searches: &[RunSearch]) -> Vec<RunQuery> {
        let mut queries = Vec::new();
        for search in searches {
            let found = self.known.loaded_matches(search).await;
            let last = found.last().copied().filter(|_| found.len() == wanted_runs(search));
            let repos = self.visible_repos(search.repos.clone());
            queries.push(RunSearch { repos, ..search.clone() }.since(last).into());
        }
        queries
    }

    pub(super) fn visible_repos(&self, repos: Repos) -> Repos {
        let all = match repos {
            Repos::Only(repos) => repos,
            Repos::All if self.known.sees_everything() => return Repos::All,
            Repos::All => self.known.state.repos.iter().map(|(id, _)| Some(*id)).chain([None]).collect(),
        };
        Repos::Only(all.into_iter().filter(|repo| self.known.can_see(Subject::owner(*repo))).collect())
    }
}

impl RunQueries {
    async fn into_list(self, searches: &[RunSearch]) -> RunList {
        let mut ids = Vec::new();
        for search in searches {
            ids.extend(self.loaded_matches(search).await);
        }
        ids.sort_unstable_by(|one, other| other.cmp(one));
        ids.dedup();
        RunList { ids, queries: self }
    }

    async fn loaded_matches(&self, search: &RunSearch) -> Vec<RunId> {
        let only = match &search.repos {
            Repos::Only(repos) if repos.len() == 1 => repos[0],
            _ => None,
        };
        let mut found = Vec::new();
        for (seen, (id, run)) in self.runs_until(only, Bound::Included(*search.ids.end())).enumerate() {
            if id < *search.ids.start() || found.len() == wanted_runs(search) {
                break;
            }
            found.extend(run.filter(|run| search.matches(&self.state, id, run)).map(|_| id));
            // Yield instead of scanning on a blocking thread, so that the scan stops if the client disconnects.
            if (seen + 1) % RUNS_PER_TURN == 0 {
                tokio::task::yield_now().await;
            }
        }
        found
    }

    /// Returns this snapshot's runs of one repository or of all, newest first. Leaves out side runs.
    pub(super) fn loaded_runs(&self, only: Option<RepoId>) -> impl Iterator<Item = (RunId, &Run)> {
        self.runs_until(only, Bound::Unbounded).filter_map(|(id, run)| Some((id, run?)))
    }

    /// Like [`Self::loaded_runs`], but starts at `end`. A hidden run may appear as `None`, so that a caller can count its
    /// work.
    fn runs_until(
        &self,
        only: Option<RepoId>,
        end: Bound<RunId>,
    ) -> Box<dyn Iterator<Item = (RunId, Option<&Run>)> + Send + '_> {
        let is_listed = |id| !self.state.purpose(id).is_side_run();
        let repos = match only {
            Some(repo) => vec![repo],
            None if self.can_see(Subject::AdHocJobs) => {
                let runs = self.state.runs.range((Bound::Unbounded, end)).rev();
                return Box::new(runs.map(move |(id, run)| {
                    (*id, (self.can_see(Subject::owner(run.repo)) && is_listed(*id)).then_some(run))
                }));
            }
            None => self.state.repos.iter().map(|(id, _)| *id).collect(),
        };
        let visible = repos.into_iter().filter(|repo| self.can_see(Subject::Repo(*repo)));
        Box::new(self.state.runs_of(visible, end).map(move |(id, run)| (id, is_listed(id).then_some(run))))
    }
}
