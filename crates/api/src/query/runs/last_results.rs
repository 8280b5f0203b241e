//! Finds how each workflow has last ended on a branch.

use domain::{Outcome, RepoId, Right, Run, RunId, Subject};
use history::RunQuery;

use super::{RunList, RunQueries, Runs};
use crate::problem::Problem;

/// How many of a repository's newest runs are searched for a branch's failed one.
const SEARCHED_RUNS: usize = 5000;

impl Runs<'_> {
    /// Returns runs that include each workflow's open runs and its last result on a branch. An empty `branch` means the
    /// default one. Cost: O(runs).
    pub async fn branch_results(&self, only: Option<RepoId>, branch: &str) -> Result<RunList, Problem> {
        let mut old = Vec::new();
        for repo in
            self.known.repo_names().map(|(_, id)| *id).filter(|id| only.is_none_or(|only| only == *id))
        {
            let refs = match branch {
                "" => Vec::from_iter(self.known.triggers(repo).map(|triggers| triggers.git_ref.clone())),
                branch => vec![branch.to_owned(), format!("refs/heads/{branch}")],
            };
            old.extend(refs.into_iter().map(|git_ref| RunQuery::LastResults { repo, git_ref }));
        }
        let queries = self.load(old).await?;
        let ids =
            queries.scan(move |queries| Vec::from_iter(queries.loaded_runs(only).map(|(id, _)| id))).await?;
        Ok(RunList { ids, queries })
    }

    /// Returns the last run, if it is available, of each workflow that has failed on the default branch of a repository to
    /// which the caller may push.
    pub async fn red_default_branches(&self) -> Result<RunList, Problem> {
        let old = Vec::from_iter(self.known.repo_names().filter_map(|(_, repo)| {
            let git_ref = &self.known.triggers(*repo)?.git_ref;
            let mut results = self.known.state.results_of(*repo);
            let is_red = results.any(|(series, latest)| latest.failed && series.git_ref == *git_ref);
            is_red.then(|| RunQuery::LastResults { repo: *repo, git_ref: git_ref.clone() })
        }));
        let queries = self.load_available(old).await;
        Ok(RunList { ids: queries.scan(RunQueries::red_default_branches).await?, queries })
    }
}

impl RunQueries {
    fn red_default_branches(&self) -> Vec<RunId> {
        let own = self
            .state
            .repos
            .iter()
            .map(|(id, _)| *id)
            .filter(|id| self.has_right(Right::Submit, Subject::Repo(*id)));
        let mut runs =
            Vec::from_iter(own.filter(|id| self.inactivity(*id).is_none()).flat_map(|id| self.red_runs(id)));
        runs.sort_unstable_by(|one, other| other.cmp(one));
        runs
    }

    fn red_runs(&self, repo: RepoId) -> Vec<RunId> {
        let Some(triggers) = self.triggers(repo) else { return Vec::new() };
        // A workflow that was removed or switched off stays failed for ever.
        let is_in_use = |path: &str| {
            triggers.workflows.iter().any(|workflow| *workflow.path == *path)
                && !self.disabled_workflows(repo).any(|disabled| disabled == path)
        };
        let red = self
            .state
            .results_of(repo)
            .filter(|(series, latest)| latest.failed && series.git_ref == triggers.git_ref);
        let find = |number: u64, path: &str| {
            let is_it = |run: &Run| run.number == number && run.outcome.is_some_and(Outcome::is_failure);
            let (id, run) = self.loaded_runs(Some(repo)).take(SEARCHED_RUNS).find(|(_, run)| is_it(run))?;
            (is_in_use(path) || run.error.is_some() && self.is_of_last_push(repo, run)).then_some(id)
        };
        red.filter_map(|(series, latest)| find(latest.number, &series.path)).collect()
    }

    /// A file that cannot be read is missing from the triggers, as one that was removed is.
    fn is_of_last_push(&self, repo: RepoId, run: &Run) -> bool {
        let is_push = |other: &Run| {
            other.event.kind == domain::EventKind::Push && other.event.git_ref == run.event.git_ref
        };
        let last = self.loaded_runs(Some(repo)).find(|(_, other)| is_push(other) && other.rerun_of.is_none());
        last.is_some_and(|(_, last)| last.event.commit == run.event.commit)
    }
}
