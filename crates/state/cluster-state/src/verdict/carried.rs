//! Finds the earlier result that stands for a workflow which a push has skipped, to a branch or to a pull request.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use domain::{
    CommitExpansion, CommitRecord, Delivery, Event, EventKind, NewRun, RepoId, SkipCause, SkippedWorkflow,
};

use crate::{ClusterState, RUNS_IN_MEMORY};

/// A commit that ran a workflow, and the workflow's path there.
struct ResultSource {
    commit: Arc<str>,
    path: Arc<str>,
}

/// The last push of a ref that has reached all workflows.
#[derive(Clone, Copy)]
struct PreviousPush<'a> {
    commit: &'a str,
    record: &'a CommitRecord,
    expansion: &'a CommitExpansion,
}

impl<'a> PreviousPush<'a> {
    fn from_record(commit: &'a str, record: &'a CommitRecord, git_ref: &str) -> Option<Self> {
        let expansion = record.built_pushes().find(|one| *one.git_ref == *git_ref)?;
        Some(Self { commit, record, expansion })
    }

    fn find_skipped(self, path: &str) -> Option<&'a SkippedWorkflow> {
        self.expansion.summary.skipped.iter().find(|workflow| *workflow.path == *path)
    }
}

impl ClusterState {
    /// Points each skipped workflow to its last result, and each invalid one also to where its filter was last asked.
    /// `event` is the delivery's, as resolved, and starts `runs`. Call it before the ref's history learns of the expansion.
    pub fn carry_results(
        &self,
        delivery: &Delivery,
        event: &Event,
        runs: &[NewRun],
        skipped: &mut Vec<SkippedWorkflow>,
    ) {
        let repo = delivery.repo;
        for workflow in skipped.iter_mut().filter(|workflow| workflow.cause == SkipCause::Types) {
            workflow.carried_from = self.last_head_with_result(repo, event, &workflow.path);
        }
        // Such a workflow is no check of a pull request for which it has never run.
        skipped.retain(|workflow| workflow.cause != SkipCause::Types || workflow.carried_from.is_some());
        if skipped.is_empty() {
            return;
        }

        let previous = self.previous_push(repo, event);
        let mut sources = match previous {
            Some(previous) => self.sources_after_push(repo, previous, runs, skipped),
            None if continues_ref(event) => self.sources_among_runs(repo, &event.git_ref),
            None => BTreeMap::new(),
        };
        // A script that asks for a build names no earlier commit.
        let before =
            previous.filter(|_| event.before.is_empty()).map_or(event.before.as_str(), |push| push.commit);
        let base_of_branch = self.filter_base(delivery).unwrap_or(before);
        for workflow in skipped {
            if workflow.cause == SkipCause::Invalid {
                let own = previous.and_then(|push| push.find_skipped(&workflow.path)?.filtered.as_deref());
                workflow.filtered = Some(own.unwrap_or(base_of_branch).into());
            }
            if let Some(source) = sources.remove(&workflow.path) {
                workflow.renamed_from = (source.path != workflow.path).then_some(source.path);
                workflow.carried_from = Some(source.commit);
            }
        }
    }

    /// Returns the last of a pull request's earlier heads for which a workflow has run.
    fn last_head_with_result(&self, repo: RepoId, event: &Event, path: &str) -> Option<Arc<str>> {
        // A `pull_request_target` has the ref of the default branch.
        let request_ref = match event.kind {
            EventKind::PullRequestTarget => format!("refs/pull/{}/head", event.pull_request()?.number),
            _ => event.git_ref.clone(),
        };
        let is_same_kind = |kind: EventKind, git_ref: &str| kind == event.kind && git_ref == event.git_ref;

        let mut heads = self.commits_of_ref(repo, &request_ref).filter(|head| *head != event.status_commit());
        heads.find_map(|head| {
            let results = self.results_of_commit(repo, head);
            if results.iter().any(|run| *run.path == *path && is_same_kind(run.event, &run.git_ref)) {
                return Some(head.into());
            }
            let expansions = self.expansions_of_commit(repo, head).iter();
            let mut skipped = expansions
                .filter(|one| is_same_kind(one.event, &one.git_ref))
                .flat_map(|one| &one.summary.skipped);
            skipped.find(|workflow| *workflow.path == *path)?.carried_from.clone()
        })
    }

    /// Maps the path of each workflow that was invalid before this push to the last commit for which its filter was
    /// asked. All others have [`Self::filter_base`].
    #[must_use]
    pub fn own_filter_bases(&self, repo: RepoId, push: &Event) -> BTreeMap<&str, &str> {
        let Some(previous) = self.previous_push(repo, push) else { return BTreeMap::new() };
        let skipped = previous.expansion.summary.skipped.iter();
        skipped.filter_map(|workflow| Some((&*workflow.path, workflow.filtered.as_deref()?))).collect()
    }

    /// Maps the path of each skipped workflow to its last result, if it has one.
    fn sources_after_push(
        &self,
        repo: RepoId,
        previous: PreviousPush<'_>,
        runs: &[NewRun],
        skipped: &[SkippedWorkflow],
    ) -> BTreeMap<Arc<str>, ResultSource> {
        let with_runs = self.paths_with_runs(repo, previous);
        let old_paths = self.find_renames(repo, previous, &with_runs, runs, skipped);
        let sources = skipped.iter().filter_map(|workflow| {
            let path = old_paths.get(&workflow.path).unwrap_or(&workflow.path);
            let earlier = previous.find_skipped(path);
            // Only under its old path has the filter seen what changed while the file was invalid.
            let passes_over_error =
                *path == workflow.path && earlier.is_some_and(|one| one.cause == SkipCause::Invalid);
            let source = if with_runs.contains(path) && !passes_over_error {
                ResultSource { commit: previous.commit.into(), path: Arc::clone(path) }
            } else {
                let earlier = earlier?;
                ResultSource {
                    commit: earlier.carried_from.clone()?,
                    path: Arc::clone(earlier.carried_path()),
                }
            };
            Some((Arc::clone(&workflow.path), source))
        });
        sources.collect()
    }

    /// Maps the path of each new workflow to that of one which the push has removed. Without one of the same name,
    /// it takes the one with the worst result, so that a wrong guess hides no failure.
    fn find_renames(
        &self,
        repo: RepoId,
        previous: PreviousPush<'_>,
        with_runs: &BTreeSet<Arc<str>>,
        runs: &[NewRun],
        skipped: &[SkippedWorkflow],
    ) -> BTreeMap<Arc<str>, Arc<str>> {
        let is_known = |path: &str| with_runs.contains(path) || previous.find_skipped(path).is_some();
        let added = Vec::from_iter(skipped.iter().filter(|workflow| !is_known(&workflow.path)));
        if added.is_empty() {
            return BTreeMap::new();
        }
        let mut present = BTreeSet::from_iter(runs.iter().map(|run| run.path.as_str()));
        present.extend(skipped.iter().map(|workflow| &*workflow.path));
        let mut removed = self.verdict(repo, previous.commit).works;
        removed.retain(|work| {
            work.event == EventKind::Push
                && work.git_ref == previous.expansion.git_ref
                && !present.contains(&*work.path)
        });
        let renames = added.into_iter().filter_map(|workflow| {
            let old = removed.iter().max_by_key(|work| (work.name == workflow.name, work.result))?;
            Some((Arc::clone(&workflow.path), Arc::clone(&old.path)))
        });
        renames.collect()
    }

    fn paths_with_runs(&self, repo: RepoId, push: PreviousPush<'_>) -> BTreeSet<Arc<str>> {
        let git_ref = &*push.expansion.git_ref;
        let mut paths = BTreeSet::new();
        for (_, run) in self.runs_reporting_on(Some(repo), push.commit) {
            if run.event.kind == EventKind::Push && run.event.git_ref == git_ref {
                paths.insert(Arc::clone(&run.path));
            }
        }
        for run in &push.record.results {
            if run.event == EventKind::Push && *run.git_ref == *git_ref {
                paths.insert(Arc::clone(&run.path));
            }
        }
        paths
    }

    /// Searches the repository's records only if the commit before the push was not built.
    fn previous_push(&self, repo: RepoId, push: &Event) -> Option<PreviousPush<'_>> {
        if !continues_ref(push) {
            return None;
        }
        let key = (repo, Arc::<str>::from(push.before.as_str()));
        let before = self.commits.range(key.clone()..=key).next();
        let direct =
            before.and_then(|((_, commit), record)| PreviousPush::from_record(commit, record, &push.git_ref));
        direct.or_else(|| {
            self.commit_records(repo)
                .filter_map(|(commit, record)| PreviousPush::from_record(commit, record, &push.git_ref))
                .max_by_key(|one| one.expansion.completed_by)
        })
    }

    /// Maps the path of each workflow to its last result. The pushes that release 0.4 has expanded have left only their runs.
    fn sources_among_runs(&self, repo: RepoId, git_ref: &str) -> BTreeMap<Arc<str>, ResultSource> {
        let mut by_number = BTreeMap::new();
        for (id, run) in self.runs_of([repo], Bound::Unbounded).take(RUNS_IN_MEMORY) {
            let is_of_ref = run.event.kind == EventKind::Push && run.event.git_ref == git_ref;
            if is_of_ref && run.rerun_of.is_none() && self.purpose(id).reports_result() {
                let commit = run.event.status_commit().into();
                by_number.insert(run.number, ResultSource { commit, path: Arc::clone(&run.path) });
            }
        }
        for (commit, record) in self.commit_records(repo) {
            for run in &record.results {
                if run.event == EventKind::Push && *run.git_ref == *git_ref && !run.is_rerun {
                    let commit = Arc::clone(commit);
                    by_number.insert(run.number, ResultSource { commit, path: Arc::clone(&run.path) });
                }
            }
        }
        // Of several with one path, the last one stays.
        by_number.into_values().map(|source| (Arc::clone(&source.path), source)).collect()
    }
}

/// The filters of a new branch see all its changes, and an earlier branch of that name is another one.
fn continues_ref(event: &Event) -> bool {
    event.kind == EventKind::Push && (event.is_of_default_branch() || !event.before.is_empty())
}
