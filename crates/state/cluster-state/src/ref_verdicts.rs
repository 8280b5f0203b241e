//! Says how each workflow stands on a branch or tag (docs/adr/0085).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use domain::limits::{MAX_DELETED_ARTIFACTS, MAX_WORKFLOW_RUN_DEPTH};
use domain::{
    Capability, DeliveryId, EventKind, LatestResult, Outcome, RefResult, RefVerdict, RepoId, Run, RunId,
    RunSeries, StatusResult, truncate_field,
};

use crate::verdict::names::hash_text;
use crate::{ClusterState, WorkResult};

impl ClusterState {
    /// Returns a workflow's standing verdict on a ref. None if it has never passed or failed there, or if a release
    /// before 0.5 has archived its last result. Cost: O(its schedules).
    #[must_use]
    pub fn ref_verdict(&self, repo: RepoId, path: &str, git_ref: &str) -> Option<&RefVerdict> {
        let results = self.results_on_ref(repo, path, git_ref);
        RefVerdict::standing(results.filter_map(|latest| latest.verdict.as_deref()))
    }

    /// Returns a ref's verdict for each workflow and schedule. Cost: O(series of the repository).
    pub fn ref_verdicts(
        &self,
        repo: RepoId,
        git_ref: &str,
    ) -> impl Iterator<Item = (&RunSeries, &RefVerdict)> {
        let git_ref = truncate_field(git_ref);
        let own = self.results_of(repo).filter(move |(series, _)| series.git_ref == git_ref);
        own.filter_map(|(series, latest)| Some((series, latest.verdict.as_deref()?)))
    }

    /// Like [`Self::ref_verdicts`], but takes the last result among this state's runs where no verdict is recorded.
    /// Releases before 0.5 recorded none. Cost: O(runs of the repository).
    #[must_use]
    pub fn ref_verdicts_with_unrecorded(
        &self,
        repo: RepoId,
        git_ref: &str,
    ) -> BTreeMap<RunSeries, RefVerdict> {
        let recorded = Vec::from_iter(self.ref_verdicts(repo, git_ref));
        let mut complete = BTreeSet::from_iter(recorded.iter().map(|(series, _)| series.path.as_str()));
        complete
            .retain(|path| self.results_on_ref(repo, path, git_ref).all(|latest| latest.verdict.is_some()));
        let mut runs = Vec::from_iter(
            self.runs_on_ref(repo, git_ref)
                .filter(|(_, run)| run.outcome.is_some_and(is_conclusive) && !complete.contains(&*run.path))
                .filter(|(id, _)| !self.is_excused_on_ref(*id)),
        );
        // By delivery first, so that a rerun of an old commit does not become the newest.
        runs.sort_by_key(|(_, run)| std::cmp::Reverse((run.delivery, run.number)));

        let mut all =
            BTreeMap::from_iter(recorded.iter().map(|&(series, one)| (series.clone(), one.clone())));
        for (id, run) in runs {
            let Some(series) = self.series_of(run) else { continue };
            all.entry(RunSeries { git_ref: truncate_field(git_ref), ..series })
                .or_insert_with(|| self.ref_verdict_from_run(id, run));
        }
        all
    }

    /// Returns this state's runs that count for a ref, newest first. Cost: O(runs of the repository).
    pub fn runs_on_ref(&self, repo: RepoId, git_ref: &str) -> impl Iterator<Item = (RunId, &Run)> {
        self.runs_of([repo], Bound::Unbounded).filter(move |(id, run)| {
            run.event.git_ref == git_ref && run.event.counts_for_ref() && self.purpose(*id).reports_result()
        })
    }

    /// Returns the last result of each of a repository's workflows on each ref.
    pub fn results_of(&self, repo: RepoId) -> impl Iterator<Item = (&RunSeries, &LatestResult)> {
        let first = RunSeries::new(repo, "", "");
        self.latest_results.range(first..).take_while(move |(series, _)| series.repo == repo)
    }

    /// Returns a workflow's last result on a ref, and that of each of its schedules.
    pub fn results_on_ref(
        &self,
        repo: RepoId,
        path: &str,
        git_ref: &str,
    ) -> impl Iterator<Item = &LatestResult> {
        let first = RunSeries::new(repo, path, git_ref);
        let own = self.latest_results.range(first.clone()..).take_while(move |(series, _)| {
            series.repo == repo && series.path == first.path && series.git_ref == first.git_ref
        });
        own.filter(|(series, _)| !*series.is_outside).map(|(_, latest)| latest)
    }

    /// Returns the run at the start of a `workflow_run` chain. Later runs in the chain always have the default branch's
    /// ref, which does not say what was built.
    #[must_use]
    pub fn root_run<'a>(&'a self, run: &'a Run) -> &'a Run {
        let chain = std::iter::successors(Some(run), |run| self.runs.get(&run.event.cause?));
        chain.take(MAX_WORKFLOW_RUN_DEPTH + 1).last().unwrap_or(run)
    }

    /// Returns None for events such as `pull_request_target`, which carry the default branch's ref for every pull request.
    #[must_use]
    pub fn series_of(&self, run: &Run) -> Option<RunSeries> {
        let event = &self.root_run(run).event;
        if event.concerns_pull_request() && !event.kind.builds_pull_request() {
            return None;
        }
        let is_outside = self.release.has(Capability::RefVerdicts)
            && !self.decides_ref_verdict(run)
            && event.git_ref.starts_with("refs/heads/");
        Some(RunSeries {
            cron: truncate_field(if event.kind == EventKind::Schedule { &event.title } else { "" }),
            is_outside: is_outside.into(),
            ..RunSeries::new(run.repo?, &run.path, &event.git_ref)
        })
    }

    #[must_use]
    pub fn decides_ref_verdict(&self, run: &Run) -> bool {
        self.release.has(Capability::RefVerdicts)
            && run.event.counts_for_ref()
            && self.root_run(run).event.counts_for_ref()
    }

    #[must_use]
    pub fn has_passed_on_ref(&self, id: RunId, run: &Run) -> bool {
        run.outcome == Some(Outcome::Succeeded) || self.has_passed_up_to_deployments(id, run)
    }

    /// Returns the verdict of a ref that has only this run. The run must have passed, or be unable to.
    #[must_use]
    pub fn ref_verdict_from_run(&self, id: RunId, run: &Run) -> RefVerdict {
        let root = self.root_run(run);
        let result = match self.has_passed_on_ref(id, run) {
            true if self.count_unserved_jobs(id) > 0 => RefResult::PassedInPart,
            true => RefResult::Passed,
            false if run.error.is_some() => RefResult::Invalid,
            false => RefResult::Failed,
        };
        let mut verdict = RefVerdict {
            commit: truncate_field(&root.event.commit),
            workflow: truncate_field(if run.name.is_empty() { &run.path } else { &run.name }),
            run: id,
            number: run.number,
            result,
            at: if run.outcome.is_some() { run.finished_at } else { self.now },
            accepted: root.delivery.and_then(|id| self.deliveries.get(&id)).map_or(0, |one| *one.accepted),
            last_success: None,
            failed_commits: BTreeMap::new(),
            has_failed_after_deployment: self.has_failed_after_deployment(id).into(),
        };
        verdict.add_to_history(&verdict.clone());
        verdict
    }

    /// Returns the failures that the verdict of a run's commit has for the same workflow and ref. Cost: that of
    /// [`Self::verdict`].
    #[must_use]
    pub fn failures_of_workflow(&self, run: &Run) -> Vec<WorkResult> {
        let is_excused = |work: &WorkResult| work.run.is_some_and(|run| self.is_excused_on_ref(run.id));
        self.works_of_workflow(run).into_iter().filter(|work| has_failed(work) && !is_excused(work)).collect()
    }

    /// Returns whether a run's workflow has failed for the push of the run's commit and ref. Schedules and dispatches
    /// do not count, because they also fail for reasons outside the commit.
    #[must_use]
    pub fn has_failed_push(&self, run: &Run) -> bool {
        let Some(repo) = run.repo else { return false };
        // The commit's verdict is unfinished while a rerun is open, but the ref stays red.
        let latest = self.latest_results.get(&RunSeries::new(repo, &run.path, &run.event.git_ref));
        let is_ref_red = latest
            .and_then(|latest| latest.verdict.as_deref())
            .is_some_and(|verdict| verdict.is_red() && verdict.commit == run.event.commit);
        self.works_of_workflow(run)
            .iter()
            .any(|work| work.event == EventKind::Push && (has_failed(work) || work.is_open && is_ref_red))
    }

    /// Returns whether somebody has deleted this artifact from a later run of the same workflow and ref.
    #[must_use]
    pub fn is_deleted_in_later_run(&self, run: &Run, artifact: &str) -> bool {
        let Some(repo) = run.repo else { return false };
        let key = hash_text(artifact);
        self.results_on_ref(repo, &run.path, &run.event.git_ref)
            .any(|latest| latest.deleted_artifacts.get(&key).copied() > run.delivery)
    }

    pub fn record_deleted_artifacts(&mut self, series: &RunSeries, delivery: DeliveryId, names: &[Arc<str>]) {
        self.latest_results.update(series, |latest| {
            let deleted = &mut *latest.deleted_artifacts;
            for name in names {
                let newest = deleted.entry(hash_text(name)).or_insert(delivery);
                *newest = delivery.max(*newest);
                if deleted.len() > MAX_DELETED_ARTIFACTS
                    && let Some(oldest) = deleted.keys().copied().min_by_key(|key| deleted[key])
                {
                    deleted.remove(&oldest);
                }
            }
        });
    }

    fn works_of_workflow(&self, run: &Run) -> Vec<WorkResult> {
        let Some(repo) = run.repo else { return Vec::new() };
        let mut works = self.verdict(repo, &run.event.commit).works;
        works.retain(|work| {
            work.counts_for_ref && work.path == run.path && *work.git_ref == *run.event.git_ref
        });
        works
    }
}

fn has_failed(work: &WorkResult) -> bool {
    matches!(work.result, StatusResult::Failed | StatusResult::Lost)
}

/// A cancelled or skipped run says nothing about the code.
#[must_use]
pub fn is_conclusive(outcome: Outcome) -> bool {
    outcome == Outcome::Succeeded || outcome.is_failure()
}
