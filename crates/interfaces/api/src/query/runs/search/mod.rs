//! Answers a search from the state and from the index together.

mod rows;

use std::ops::Bound;
use std::sync::Arc;

use domain::{RepoId, Run, RunId, Subject};
use history::{Condition, Limit, Repos, RunSearch};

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
    /// Returns the newest runs that match.
    pub async fn search(&self, search: RunSearch) -> Result<RunList, Problem> {
        let recent = self.known.loaded_matches(&search).await;
        if !self.has_old_runs() {
            return Ok(RunList { ids: recent, queries: self.known.clone() });
        }
        let narrowed = self.narrow(&search, &recent);
        let first_tested = *narrowed.ids.start();
        let queries = self.load(vec![narrowed.into()]).await?;
        if Arc::ptr_eq(&queries.state, &self.known.state) {
            return Ok(RunList { ids: recent, queries });
        }
        // Texts are dear to search, and a finished run that did not match will not do so now.
        let is_ruled_out = |id: RunId| {
            id >= first_tested
                && recent.binary_search_by(|other| id.cmp(other)).is_err()
                && self.known.run(id).is_some_and(|run| run.outcome.is_some())
        };
        Ok(RunList { ids: queries.loaded_matches_except(&search, is_ruled_out).await, queries })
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
        let mut queries = Vec::new();
        for search in searches {
            queries.push(self.narrow(search, &self.known.loaded_matches(search).await).into());
        }
        self.load_available(queries).await
    }

    /// Narrows a search to what the caller may see. If the state has enough matches, only newer old runs can displace
    /// them. Usually there are none, and the index is not read.
    fn narrow(&self, search: &RunSearch, recent: &[RunId]) -> RunSearch {
        let last = recent.last().copied().filter(|_| recent.len() == wanted_runs(search));
        RunSearch { repos: self.visible_repos(search.repos.clone()), ..search.clone() }.since(last)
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
        self.loaded_matches_except(search, |_| false).await
    }

    async fn loaded_matches_except(
        &self,
        search: &RunSearch,
        is_ruled_out: impl Fn(RunId) -> bool,
    ) -> Vec<RunId> {
        let only = match &search.repos {
            Repos::Only(repos) if repos.len() == 1 => repos[0],
            _ => None,
        };
        let mut found = Vec::new();
        for (seen, (id, run)) in self.runs_until(only, Bound::Included(*search.ids.end())).enumerate() {
            if id < *search.ids.start() || found.len() == wanted_runs(search) {
                break;
            }
            let run = run.filter(|_| search.has_side_runs || !self.is_side_run(id));
            found.extend(
                run.filter(|run| !is_ruled_out(id) && search.matches(&self.state, id, run)).map(|_| id),
            );
            // Yield instead of scanning on a blocking thread, so that the scan stops if the client disconnects.
            if (seen + 1) % RUNS_PER_TURN == 0 {
                tokio::task::yield_now().await;
            }
        }
        found
    }

    /// Returns this snapshot's runs of one repository or of all, newest first. Leaves out side runs.
    pub(super) fn loaded_runs(&self, only: Option<RepoId>) -> impl Iterator<Item = (RunId, &Run)> {
        self.runs_until(only, Bound::Unbounded)
            .filter_map(|(id, run)| Some((id, run?)))
            .filter(|(id, _)| !self.is_side_run(*id))
    }

    /// Like [`Self::loaded_runs`], but starts at `end`, and has side runs. A hidden run may appear as `None`, so that a caller can count its
    /// work.
    fn runs_until(
        &self,
        only: Option<RepoId>,
        end: Bound<RunId>,
    ) -> Box<dyn Iterator<Item = (RunId, Option<&Run>)> + Send + '_> {
        let repos = match only {
            Some(repo) => vec![repo],
            None if self.can_see(Subject::AdHocJobs) => {
                let runs = self.state.runs.range((Bound::Unbounded, end)).rev();
                return Box::new(runs.map(move |(id, run)| (*id, self.can_see_run(*id).then_some(run))));
            }
            None => self.state.repos.iter().map(|(id, _)| *id).collect(),
        };
        let visible = repos.into_iter().filter(|repo| self.can_see(Subject::Repo(*repo)));
        Box::new(self.state.runs_of(visible, end).map(|(id, run)| (id, self.can_see_run(id).then_some(run))))
    }
}
