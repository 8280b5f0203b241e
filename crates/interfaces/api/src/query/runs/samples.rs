//! Picks the newest runs for summaries. Each summary reads a limited number of old runs, as far as they are available.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use domain::{AttemptId, Job, JobId, NodeId, Outcome, RepoId, Run, RunId, RunPurpose};
use history::{Condition, Limit, Repos, RunFilter, RunSearch};

use super::search::same_workflow;
use super::usual_times::earlier_runs;
use super::{RunList, RunQueries, Runs};
use crate::problem::Problem;
use crate::test_results::{Base, MAX_COMPARED};

/// How many of the newest runs are searched for the caller's own, or for those of a workflow.
const SEARCHED_RUNS: usize = 5000;
/// How many of the caller's old runs are read. Only the last ones of each branch are shown.
const MAX_OWN_OLD_RUNS: usize = 32;
/// The index does not know the nodes of attempts, so this many of the newest old jobs are read.
const MAX_OLD_JOBS: usize = 200;
const MAX_SHADOW_RUNS: usize = 500;

impl Runs<'_> {
    /// Returns the runs of the last commit of each branch and pull request that the caller has pushed to.
    pub async fn own_runs(&self, limit: usize) -> Result<RunList, Problem> {
        let find =
            move |queries: &RunQueries| RunList { ids: queries.own_runs(limit), queries: queries.clone() };
        let recent = self.known.scan(find).await?;
        let person = self.known.viewer.and_then(|token| self.known.state.person_of_token(token));
        let Some((_, person)) = person.filter(|_| recent.ids.len() < limit && self.has_old_runs()) else {
            return Ok(recent);
        };
        let name = person.profile.name.to_lowercase();
        let search = RunSearch {
            filter: RunFilter { senders: vec![name], ..RunFilter::default() },
            max_scanned: Some(SEARCHED_RUNS),
            ..RunSearch::new(self.visible_repos(Repos::All), MAX_OWN_OLD_RUNS)
        };
        self.load_available(vec![search.into()]).await.scan(find).await
    }

    /// Returns the attempts that have ended last on a node, newest first.
    pub async fn last_attempts_on(
        &self,
        node: NodeId,
        limit: usize,
    ) -> Result<(Vec<AttemptId>, RunQueries), Problem> {
        let find = move |queries: &RunQueries| (queries.last_attempts_on(node, limit), queries.clone());
        let (recent, queries) = self.known.scan(find).await?;
        if recent.len() == limit || !self.has_old_runs() {
            return Ok((recent, queries));
        }
        let search = RunSearch {
            limit: Limit::Jobs(MAX_OLD_JOBS),
            ..RunSearch::new(self.visible_repos(Repos::All), 0)
        };
        self.load_available(vec![search.into()]).await.scan(find).await
    }

    /// Returns a repository's finished runs in shadow.
    pub(crate) async fn shadow_runs(&self, repo: RepoId) -> RunList {
        let queries = self.load_matches(&[RunSearch::in_repo(repo, MAX_SHADOW_RUNS)]).await;
        let shadows = queries
            .loaded_runs(Some(repo))
            .filter(|(id, run)| run.outcome.is_some() && queries.state.purpose(*id) == RunPurpose::Shadow);
        let ids = shadows.map(|(id, _)| id).take(MAX_SHADOW_RUNS).collect();
        RunList { ids, queries }
    }

    /// Adds the available runs with which the times and failures of these runs are compared. Otherwise each failed job
    /// would unpack them again. Leaves out the runs in which no job has failed.
    pub async fn for_comparisons(&self, ids: &[RunId]) -> RunQueries {
        let known = &self.known;
        let has_failure =
            |id: &RunId| known.jobs_of(*id).any(|(_, job)| job.outcome().is_some_and(Outcome::is_failure));
        let failed = Vec::from_iter(ids.iter().copied().filter(has_failure));
        let mut searches = Vec::new();
        for (id, run) in failed.iter().filter_map(|id| Some((*id, known.run(*id)?))) {
            searches.extend(known.searches_to_compare(id, run));
            searches.extend(earlier_runs(id, run));
        }
        RunQueries { compared: failed.into(), ..self.load_matches(&searches).await }
    }

    /// Returns runs of the same workflow.
    pub(crate) async fn runs_to_compare(&self, id: RunId, run: &Run) -> RunList {
        let queries = if self.known.compared.contains(&id) {
            self.known.clone()
        } else {
            self.load_matches(&self.known.searches_to_compare(id, run)).await
        };
        let newest = queries.loaded_runs(run.repo).take(SEARCHED_RUNS);
        let ids = newest.filter(|(_, other)| other.path == run.path).map(|(id, _)| id).collect();
        RunList { ids, queries }
    }
}

impl RunQueries {
    /// Finds the workflow's runs of the same commit, of the base commit, and earlier ones of the base branch.
    fn searches_to_compare(&self, id: RunId, run: &Run) -> Vec<RunSearch> {
        let Some(same) = same_workflow(run, MAX_COMPARED) else { return Vec::new() };
        let commits = std::iter::once(run.event.commit.clone()).chain(Base::find(self, run).commit);
        let mut searches = Vec::from_iter(commits.map(|commit| RunSearch {
            filter: RunFilter { commit, ..RunFilter::default() },
            ..same.clone()
        }));
        let on_base =
            same.with(Condition::Ref(run.event.compared_ref().to_owned())).with(Condition::CountsForRef);
        searches
            .push(RunSearch { max_scanned: Some(SEARCHED_RUNS), ..on_base.before(self.first_run_id(id)) });
        searches
    }

    pub(crate) fn has_uncompared_jobs(&self, run: RunId) -> bool {
        self.state.has_uncompared_jobs(run)
    }

    /// For charts of the last day, whose runs stay in memory unless `queue.memory_seconds` is less. Oldest first.
    pub fn jobs_in_memory(&self) -> impl Iterator<Item = (&JobId, &Job)> {
        self.state.jobs.iter().filter(|(id, _)| self.can_see_run(id.run))
    }

    fn own_runs(&self, limit: usize) -> Vec<RunId> {
        let Some((person, record)) = self.viewer.and_then(|token| self.state.person_of_token(token)) else {
            return Vec::new();
        };
        let own = self
            .loaded_runs(None)
            .take(SEARCHED_RUNS)
            .filter(|(id, _)| self.state.is_started_by(*id, person, record));
        let mut last_commits = BTreeMap::new();
        let mut seen = BTreeSet::new();
        let mut outdated = BTreeSet::new();
        let mut newest = Vec::new();
        for (id, run) in own {
            let event = &run.event;
            let is_head =
                *last_commits.entry((run.repo, &event.git_ref)).or_insert(&event.commit) == &event.commit;
            let history = run.repo.and_then(|repo| self.state.ref_history(repo, &event.git_ref));
            if is_head
                && history.is_some_and(|history| history.head().is_none_or(|head| **head != *event.commit))
            {
                outdated.insert(&event.commit);
            }
            if is_head && seen.insert((run.repo, &event.git_ref, &run.path)) {
                newest.push((id, run));
            }
        }
        // What still needs the person comes first. A failure does not, once its ref has moved on or is gone.
        newest.sort_by_key(|(_, run)| {
            let is_settled = run
                .outcome
                .is_some_and(|outcome| !outcome.is_failure() || outdated.contains(&run.event.commit));
            (is_settled, run.event.pull_request().is_none())
        });
        // A push and its pull request often build the same. Then the push is news only if its result differs.
        let build = |run: &Run| {
            (run.repo, run.event.commit.clone(), run.path.to_string(), run.outcome.map(Outcome::as_str))
        };
        let of_pull_requests = newest.iter().filter(|(_, run)| run.event.pull_request().is_some());
        let mut builds = BTreeSet::from_iter(of_pull_requests.map(|(_, run)| build(run)));
        newest.retain(|(_, run)| run.event.pull_request().is_some() || builds.insert(build(run)));
        newest.into_iter().map(|(id, _)| id).take(limit).collect()
    }

    fn last_attempts_on(&self, node: NodeId, limit: usize) -> Vec<AttemptId> {
        let mut last = BTreeSet::new();
        for (id, attempt) in self.state.attempts.iter() {
            if attempt.node == node
                && attempt.outcome.is_some()
                && self.can_see_run(id.job.run)
                && self.reused_from(id.job).is_none()
            {
                last.insert((Reverse(attempt.finished_at), *id));
                if last.len() > limit {
                    last.pop_last();
                }
            }
        }
        last.into_iter().map(|(_, id)| id).collect()
    }
}
