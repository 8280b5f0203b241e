//! Finds the earlier result that stands for a workflow which a push has skipped.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use domain::{
    CommitExpansion, CommitRecord, Event, EventKind, NewRun, RepoId, Run, RunResult, SkippedWorkflow,
};

use crate::{ClusterState, RUNS_IN_MEMORY};

/// A commit that ran a workflow, and the workflow's path there.
struct ResultSource {
    commit: Arc<str>,
    path: Arc<str>,
}

impl ClusterState {
    /// Points each skipped workflow to its last result. `runs` are those that the event starts.
    pub fn carry_results(
        &self,
        repo: RepoId,
        event: &Event,
        runs: &[NewRun],
        skipped: &mut [SkippedWorkflow],
    ) {
        if skipped.is_empty() || !continues_ref(event) {
            return;
        }
        let old_paths = self.find_renames(repo, event, runs, skipped);
        for workflow in skipped {
            let path = old_paths.get(&workflow.path).unwrap_or(&workflow.path);
            if let Some(source) = self.last_commit_that_ran(repo, event, path) {
                workflow.renamed_from = (source.path != workflow.path).then_some(source.path);
                workflow.carried_from = Some(source.commit);
            }
        }
    }

    /// Returns whether the workflow's last run for a push to the event's ref has failed before it had jobs.
    #[must_use]
    pub fn follows_invalid_run(&self, repo: RepoId, event: &Event, path: &str) -> bool {
        continues_ref(event)
            && self.last_commit_that_ran(repo, event, path).is_some_and(|source| {
                let mut results = self.results_of_commit(repo, &source.commit);
                results.retain(|run| {
                    run.path == source.path && run.event == EventKind::Push && *run.git_ref == *event.git_ref
                });
                results.iter().max_by_key(|run| run.number).is_some_and(|run| run.has_error)
            })
    }

    /// Maps the path of each new workflow to that of one which the push has removed. Without one of the same name,
    /// it takes the one with the worst result, so that a wrong guess hides no failure.
    fn find_renames(
        &self,
        repo: RepoId,
        push: &Event,
        runs: &[NewRun],
        skipped: &[SkippedWorkflow],
    ) -> BTreeMap<Arc<str>, Arc<str>> {
        let Some((commit, _, previous)) = self.previous_push(repo, push) else { return BTreeMap::new() };
        let known = self.paths_of_push(repo, commit, &push.git_ref, &previous.summary.skipped);
        let added = Vec::from_iter(skipped.iter().filter(|workflow| !known.contains(&workflow.path)));
        if added.is_empty() {
            return BTreeMap::new();
        }
        let mut present = BTreeSet::from_iter(runs.iter().map(|run| run.path.as_str()));
        present.extend(skipped.iter().map(|workflow| &*workflow.path));
        let mut removed = self.verdict(repo, commit).works;
        removed.retain(|work| {
            work.event == EventKind::Push
                && work.git_ref == previous.git_ref
                && !present.contains(&*work.path)
        });
        let renames = added.into_iter().filter_map(|workflow| {
            let old = removed.iter().max_by_key(|work| (work.name == workflow.name, work.result))?;
            Some((Arc::clone(&workflow.path), Arc::clone(&old.path)))
        });
        renames.collect()
    }

    /// Returns the paths of the workflows that a push has run or skipped.
    fn paths_of_push(
        &self,
        repo: RepoId,
        commit: &str,
        git_ref: &str,
        skipped: &[SkippedWorkflow],
    ) -> BTreeSet<Arc<str>> {
        let mut paths = BTreeSet::from_iter(skipped.iter().map(|workflow| Arc::clone(&workflow.path)));
        for (_, run) in self.runs_reporting_on(Some(repo), commit) {
            if run.event.kind == EventKind::Push && run.event.git_ref == git_ref {
                paths.insert(Arc::clone(&run.path));
            }
        }
        for run in self.commit_record(repo, commit).into_iter().flat_map(|record| &record.results) {
            if run.event == EventKind::Push && *run.git_ref == *git_ref {
                paths.insert(Arc::clone(&run.path));
            }
        }
        paths
    }

    fn previous_push(
        &self,
        repo: RepoId,
        push: &Event,
    ) -> Option<(&Arc<str>, &CommitRecord, &CommitExpansion)> {
        let pushes = self.commit_records(repo).filter_map(|(commit, record)| {
            Some((commit, record, record.built_pushes().find(|one| *one.git_ref == *push.git_ref)?))
        });
        pushes.max_by_key(|(commit, _, one)| (***commit == *push.before, one.completed_by))
    }

    /// Returns the last commit before this push that ran the workflow on the same ref.
    fn last_commit_that_ran(&self, repo: RepoId, push: &Event, path: &str) -> Option<ResultSource> {
        let git_ref = push.git_ref.as_str();
        let is_same_work = |run: &Run| {
            run.event.kind == EventKind::Push && run.event.git_ref == git_ref && *run.path == *path
        };
        let is_same_result = |run: &Arc<RunResult>| {
            run.event == EventKind::Push && *run.git_ref == *git_ref && *run.path == *path
        };
        if let Some((commit, record, expansion)) = self.previous_push(repo, push) {
            let has_run = record.results.iter().any(is_same_result)
                || self.runs_reporting_on(Some(repo), commit).any(|(_, run)| is_same_work(run));
            if has_run {
                return Some(ResultSource { commit: Arc::clone(commit), path: path.into() });
            }
            let skipped = expansion.summary.skipped.iter().find(|workflow| *workflow.path == *path)?;
            return Some(ResultSource {
                commit: skipped.carried_from.clone()?,
                path: Arc::clone(skipped.carried_path()),
            });
        }
        // The pushes that release 0.4 has expanded have left only their runs.
        let mut commits = BTreeMap::<u64, &str>::new();
        for (id, run) in self.runs_of([repo], Bound::Unbounded).take(RUNS_IN_MEMORY) {
            if is_same_work(run) && run.rerun_of.is_none() && self.purpose(id).reports_result() {
                commits.insert(run.number, run.event.status_commit());
            }
        }
        for (commit, record) in self.commit_records(repo) {
            let runs = record.results.iter().filter(|run| is_same_result(run) && !run.is_rerun);
            commits.extend(runs.map(|run| (run.number, &**commit)));
        }
        commits.pop_last().map(|(_, commit)| ResultSource { commit: commit.into(), path: path.into() })
    }
}

/// The filters of a new branch see all its changes, and an earlier branch of that name is another one.
fn continues_ref(event: &Event) -> bool {
    let is_default = event.verified.as_ref().is_some_and(|facts| facts.default_ref == event.git_ref);
    event.kind == EventKind::Push && (is_default || !event.before.is_empty())
}
