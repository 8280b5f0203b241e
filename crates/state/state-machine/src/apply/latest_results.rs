//! Records the latest result of each workflow on each ref, and the verdict that stands there (docs/adr/0085).

use std::cmp::Ordering;
use std::sync::Arc;

use cluster_state::{ClusterState, is_conclusive};
use domain::limits::MAX_SERIES;
use domain::planted_bugs::{Rule, is_lifted};
use domain::{Capability, EventKind, LatestResult, Outcome, RefVerdict, RepoId, Run, RunId, RunSeries};

/// The last known result of a workflow on a ref, at the time when another of its runs passes or fails.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PreviousResult {
    NoFailure,
    Failure,
    /// A later run already has a result, or a failure on the same commit outweighs this run's success.
    Superseded,
}

/// Records a run that has passed, or is unable to. Returns the previous result of its series.
pub(super) fn record_result(state: &mut ClusterState, id: RunId) -> PreviousResult {
    let Some(run) = state.runs.get(&id) else { return PreviousResult::NoFailure };
    let Some(series) = state.series_of(run) else { return PreviousResult::NoFailure };
    let known = state.latest_results.get(&series);
    let root = state.root_run(run);
    let delivery = if state.release.has(Capability::RefVerdicts) { root.delivery } else { run.delivery };
    let accepted = match known {
        // A rerun may outlive the record of its delivery.
        Some(known) if known.delivery == delivery => known.accepted,
        _ => delivery.and_then(|id| state.deliveries.get(&id)).map_or(0, |one| *one.accepted),
    };
    let standing = known.and_then(|known| known.verdict.as_deref());
    // The event of an older commit may have been accepted later.
    let by_commit = standing
        .and_then(|standing| {
            state.order_in_ref(series.repo, &root.event.git_ref, &root.event.commit, &standing.commit)
        })
        .unwrap_or(Ordering::Equal);
    let mut previous = match known {
        Some(known)
            if by_commit.then((accepted, run.number).cmp(&(known.accepted, known.number))).is_lt() =>
        {
            PreviousResult::Superseded
        }
        Some(known) if known.failed => PreviousResult::Failure,
        _ => PreviousResult::NoFailure,
    };

    let failed = !state.has_passed_on_ref(id, run);
    let mut latest = known.cloned().unwrap_or_default();
    if previous != PreviousResult::Superseded {
        latest = LatestResult { failed, delivery, accepted, number: run.number, ..latest };
    }
    if state.decides_ref_verdict(run) {
        let own = state.ref_verdict_from_run(id, run);
        let verdict = match standing {
            Some(standing) => Some(next_verdict(state, run, standing, own, previous)),
            None => (previous != PreviousResult::Superseded).then_some(own),
        };
        // Messages follow the verdict, so that a recovery is told exactly when it turns green.
        if let Some((old, new)) = standing.zip(verdict.as_ref()) {
            latest.failed = new.is_red();
            previous = match (old.is_red(), new.is_red()) {
                (true, false) => PreviousResult::Failure,
                (false, true) => PreviousResult::NoFailure,
                (true, true) if !failed => PreviousResult::Superseded,
                _ => previous,
            };
        }
        *latest.verdict = verdict.map(Arc::new);
    }
    if known.is_none() {
        evict_oldest_series(state, series.repo);
    }
    state.latest_results.insert(series, latest);
    previous
}

/// Returns the verdict that stands once `run` has the result `own`.
fn next_verdict(
    state: &ClusterState,
    run: &Run,
    standing: &RefVerdict,
    own: RefVerdict,
    previous: PreviousResult,
) -> RefVerdict {
    let is_newest = previous != PreviousResult::Superseded;
    // Only the commit's verdict knows which of its results replace each other. It cannot tell the series of a schedule or
    // a follower, so those count in the order of their events.
    let is_direct = |event: EventKind| !matches!(event, EventKind::Schedule | EventKind::WorkflowRun);
    if is_direct(run.event.kind)
        && own.is_red() != standing.is_red()
        && (is_newest || own.commit == standing.commit)
    {
        let failure = state.failures_of_workflow(run).into_iter().find(|work| is_direct(work.event));
        return match failure.and_then(|work| work.run) {
            Some(failed) if standing.is_red() => {
                RefVerdict { run: failed.id, number: failed.number, ..standing.clone() }
            }
            None if own.is_red() && !is_newest => standing.clone(),
            _ => standing.replaced_by(own),
        };
    }
    if is_newest {
        return standing.replaced_by(own);
    }
    let mut verdict = standing.clone();
    verdict.add_to_history(&own);
    verdict
}

fn evict_oldest_series(state: &mut ClusterState, repo: RepoId) {
    if state.results_of(repo).count() < MAX_SERIES {
        return;
    }
    // Many pull requests must not push out the badge of a workflow that rarely runs.
    let triggers = state.triggers.get(&repo).filter(|_| state.release.has(Capability::RefVerdicts));
    let is_default = |series: &RunSeries| triggers.is_some_and(|triggers| triggers.git_ref == series.git_ref);
    let oldest = state.results_of(repo).min_by_key(|(series, latest)| (is_default(series), latest.number));
    if let Some(oldest) = oldest.map(|(series, _)| series.clone()) {
        state.latest_results.remove(&oldest);
    }
}

/// Adds verdicts to the results that earlier releases have recorded, as far as their runs are in the state. Cost: O(runs).
pub(super) fn start_ref_verdicts(state: &mut ClusterState) {
    for (id, _) in state.runs.clone().iter() {
        add_missing_verdict(state, *id);
    }
}

fn add_missing_verdict(state: &mut ClusterState, id: RunId) {
    let Some((series, run)) = deciding_run(state, id) else { return };
    let lacks_it = |latest: &LatestResult| latest.number == run.number && latest.verdict.is_none();
    if state.latest_results.get(&series).is_some_and(lacks_it) {
        let verdict = Arc::new(state.ref_verdict_from_run(id, run));
        state.latest_results.update(&series, |latest| *latest.verdict = Some(verdict));
    }
}

/// Keeps what a ref must still know of runs that are about to be deleted.
pub(super) fn remember_deleted_runs(state: &mut ClusterState, runs: &[RunId]) {
    for &id in runs {
        // The run may have been archived when the cluster began to record verdicts.
        add_missing_verdict(state, id);
        let names = Vec::from_iter(state.uploads(id).map(|((_, name), _)| Arc::clone(name)));
        if !names.is_empty() {
            remember_deleted_artifacts(state, id, &names);
        }
        if is_lifted(Rule::LastingRefVerdict)
            && let Some((series, _)) = deciding_run(state, id)
        {
            state.latest_results.remove(&series);
        }
    }
}

/// Keeps the stable URLs of these artifacts from going back to a run before this one.
pub(super) fn remember_deleted_artifacts(state: &mut ClusterState, id: RunId, names: &[Arc<str>]) {
    // A partial rerun that has succeeded shares the artifacts of the run that has failed.
    let family = state.run_family(id).into_iter().filter_map(|(id, _)| deciding_run(state, id));
    let succeeded = family.rev().find(|(_, run)| run.outcome == Some(Outcome::Succeeded));
    if let Some((series, run)) = succeeded.filter(|(_, run)| !state.has_failed_push(run))
        && let Some(delivery) = run.delivery
    {
        state.record_deleted_artifacts(&series, delivery, names);
    }
}

/// Returns a finished run with its series, if its result counts for the verdict of a ref.
fn deciding_run(state: &ClusterState, id: RunId) -> Option<(RunSeries, &Run)> {
    let run = state.runs.get(&id).filter(|run| {
        run.outcome.is_some_and(is_conclusive)
            && state.decides_ref_verdict(run)
            && state.purpose(id).reports_result()
    })?;
    Some((state.series_of(run)?, run))
}
