//! Words the one line that a forge shows beside a commit status, such as "failed in 2m10s: lint, test". Pure.
//!
//! A commit's *verdict* is its overall result. It is made of *works*, each the result of one workflow for one
//! event and ref, and of *gaps*, which say what is still missing, such as an event that has not arrived.

use cluster_state::{ClusterState, CommitVerdict, VerdictGap, WaitExplainer, WaitReason, WorkResult};
use common::duration;
use common::text::count;
use domain::{EventKind, Job, JobId, JobState, Outcome, Run, RunId, StatusResult};

use super::quotes;
use super::subject::Subject;

/// A description names this many failed jobs, and counts the others.
const MAX_JOB_NAMES: usize = 3;

/// Describes the verdict of a whole commit. `deciding` is a workflow whose result equals the verdict's.
pub(super) fn describe_verdict(
    state: &ClusterState,
    verdict: &CommitVerdict,
    deciding: Option<&WorkResult>,
) -> String {
    // Results are ordered from best to worst.
    let unsuccessful = deciding.filter(|work| work.result > StatusResult::Succeeded);
    let words = if let Some(work) = unsuccessful {
        describe_unsuccessful_work(state, work)
    } else if let Some(gap) = verdict.gaps.iter().find(|gap| gap.result() == verdict.result) {
        describe_gap(verdict, gap)
    } else {
        count_workflows(verdict)
    };

    let mut ran = verdict.works.iter().filter(|work| work.event.checks_commit() && work.skipped.is_none());
    let was_retried = ran.any(|work| work.run.is_some_and(|run| state.has_flaky_retry(run.id)));
    with_flaky_retry(words, was_retried && verdict.result.passes())
}

/// Describes a workflow that has neither succeeded nor been skipped.
fn describe_unsuccessful_work(state: &ClusterState, work: &WorkResult) -> String {
    let name = &work.name;
    let words = match work.run {
        None => "its result is forgotten".to_owned(),
        Some(run) if work.result == StatusResult::Unfinished && state.needs_approval(run.id) => {
            format!("waiting for approval in run #{}", run.number)
        }
        Some(run) if let Some(cause) = failure_cause(state, work, run.id) => {
            format!("{}; {cause}", describe_result(run.number, work.result, false))
        }
        Some(run) => {
            // A result that is carried from another commit gets its own advice below.
            let needs_new_commit = run.is_gone && work.carried_from.is_none();
            describe_result(run.number, work.result, needs_new_commit)
        }
    };

    // If its path filter has skipped the workflow at this commit, the result is that of an earlier commit.
    let Some(commit) = &work.carried_from else { return format!("{name}: {words}") };
    let is_invalid = |id: RunId| state.runs.get(&id).is_some_and(|run| run.error.is_some());
    let can_rerun = work.run.is_some_and(|run| !run.is_gone && !is_invalid(run.id));
    let advice = if work.skipped == Some(domain::SkipCause::Types) {
        if work.result.is_red() { "; it does not run for new commits, so start it again" } else { "" }
    } else if !can_rerun {
        "; push a change to its paths"
    } else if work.result.is_red() {
        "; rerun it, or push a change to its paths"
    } else {
        ""
    };
    format!("{name} at {commit:.7}: {words}{advice}")
}

/// A carried result has no room for a cause, because it needs advice.
fn failure_cause<'a>(state: &'a ClusterState, work: &WorkResult, run: RunId) -> Option<&'a str> {
    let is_own_failure = work.result == StatusResult::Failed && work.carried_from.is_none();
    state
        .first_failed_test(run)
        .or_else(|| quotes::cause(state, Subject::Run(run)))
        .filter(|_| is_own_failure)
}

/// Describes what a verdict still lacks, such as an event that has not arrived.
fn describe_gap(verdict: &CommitVerdict, gap: &VerdictGap) -> String {
    // If the push is missing too, ask for that. Reopening a pull request does not bring a missing push, but a
    // new commit brings both events.
    let missing_push = VerdictGap::Awaited(EventKind::Push);
    let concerns_pull_request =
        matches!(gap, VerdictGap::Awaited(EventKind::PullRequest) | VerdictGap::NewBase);
    if concerns_pull_request && verdict.gaps.contains(&missing_push) {
        missing_push.to_string()
    } else {
        verdict.describe_gap(*gap)
    }
}

fn count_workflows(verdict: &CommitVerdict) -> String {
    let works = verdict.works.iter().filter(|work| work.event.checks_commit());
    let (skipped, passed): (Vec<&WorkResult>, Vec<&WorkResult>) =
        works.partition(|work| work.skipped.is_some() || work.result == StatusResult::Skipped);

    match skipped.len() {
        0 if passed.is_empty() => "no workflow runs for this commit".to_owned(),
        0 => format!("{} passed", count(passed.len(), "workflow")),
        skipped_count => format!("{} passed, {skipped_count} skipped", count(passed.len(), "workflow")),
    }
}

/// Describes the result of a run whose record is not at hand. `is_gone` says that the run was removed.
pub(super) fn describe_result(run_number: u64, result: StatusResult, is_gone: bool) -> String {
    let how = match result {
        StatusResult::Skipped => "skipped",
        StatusResult::Succeeded => "succeeded",
        StatusResult::Unserved => "incomplete: skipped jobs for missing labels",
        StatusResult::Unfinished => "waiting or running",
        StatusResult::Blocked | StatusResult::Failed => "failed",
        StatusResult::Cancelled => "cancelled",
        StatusResult::Lost => "lost with its node",
    };
    let advice = if is_gone && result.is_red() {
        ", which was removed; push a new commit to run it again"
    } else {
        ""
    };
    format!("{how} in run #{run_number}{advice}")
}

/// Says how a run or job has come to this result. None if it is not in the state.
pub(super) fn describe_subject(
    state: &ClusterState,
    subject: Subject,
    result: StatusResult,
) -> Option<String> {
    let words = match subject {
        Subject::Run(id) => describe_run(state, id, state.runs.get(&id)?),
        Subject::Job(id) => describe_job(state, id, state.jobs.get(&id)?),
    };

    Some(match result {
        StatusResult::Unserved => {
            let jobs = count(state.count_unserved_jobs(subject.run()), "job");
            format!("incomplete: skipped {jobs} for missing labels")
        }
        StatusResult::Blocked => "did not run, because a job that it needs has not succeeded".to_owned(),
        _ => words,
    })
}

fn describe_job(state: &ClusterState, id: JobId, job: &Job) -> String {
    let Some(outcome) = job.outcome() else {
        return describe_lack(state, id, job).unwrap_or_else(|| "waiting or running".to_owned());
    };

    let how = outcome.as_str().replace('_', " ");
    let description = match state.reasons.get(&id) {
        Some(why) => format!("{how}: {why}"),
        None if job.started_at.0 == 0 => how,
        None => format!("{how} after {}", duration::format(job.finished_at.millis_since(job.started_at))),
    };

    match outcome {
        Outcome::Failed => with_cause(
            description,
            state.failed_test(job.attempt_id(id)),
            quotes::cause(state, Subject::Job(id)),
        ),
        Outcome::Succeeded => with_flaky_retry(description, state.flaky_attempt(id, job).is_some()),
        _ => description,
    }
}

fn describe_run(state: &ClusterState, id: RunId, run: &Run) -> String {
    if state.failing_runs.contains(&id) {
        let failed = job_names(state.lasting_failures(id).map(|(_, job)| job));
        return with_cause(
            format!("failed while other jobs go on: {failed}"),
            state.first_failed_test(id),
            quotes::cause(state, Subject::Run(id)),
        );
    }
    let Some(outcome) = run.outcome else { return describe_open_run(state, id) };
    if let Some(error) = &run.error {
        return error.to_string();
    }

    let took = duration::format(run.finished_at.millis_since(run.created_at));
    let jobs_with_outcome = || {
        let failures = state.lasting_failures(id).map(|(_, job)| job);
        job_names(failures.filter(|job| job.state == JobState::Finished(outcome)))
    };
    match outcome {
        Outcome::Succeeded => with_flaky_retry(format!("succeeded in {took}"), state.has_flaky_retry(id)),
        Outcome::Skipped => "nothing to do".to_owned(),
        Outcome::Cancelled => format!("cancelled after {took}"),
        Outcome::Failed => with_cause(
            format!("failed in {took}: {}", jobs_with_outcome()),
            state.first_failed_test(id),
            quotes::cause(state, Subject::Run(id)),
        ),
        Outcome::TimedOut => format!("timed out: {}", jobs_with_outcome()),
        Outcome::Lost => format!("lost with its node: {}", jobs_with_outcome()),
    }
}

fn describe_open_run(state: &ClusterState, id: RunId) -> String {
    let needs_approval = state.unapproved.contains(&id)
        || state.reviews.iter().any(|(job, review)| job.run == id && review.is_open());

    let queued = || state.jobs_of(id).filter(|(_, job)| job.state == JobState::Queued);
    let stuck = queued().find(|(id, _)| state.lacks_node(*id)).or_else(|| queued().next());

    if state.only_asks_for_approval(id) {
        format!("waiting for approval, because {}", domain::ApprovalCause::DroppedWorkflow.as_str())
    } else if needs_approval {
        "waiting for approval".to_owned()
    } else if let Some(lack) = stuck.and_then(|(id, job)| describe_lack(state, id, job)) {
        lack
    } else if has_started(state, id) {
        "running".to_owned()
    } else {
        "waiting".to_owned()
    }
}

/// Says why no node could take a queued job even if it were idle, and what helps. Cost: O(nodes).
fn describe_lack(state: &ClusterState, id: JobId, job: &Job) -> Option<String> {
    if state.lacks_node(id) {
        return Some(state.label_advice(job, state.repo_of(id.run)).to_string());
    }
    match WaitExplainer::new(state, state.now).why(id, job)? {
        WaitReason::TooLarge { .. } | WaitReason::Lacking { .. } => {
            Some("no node is large enough; see `troupe why`".to_owned())
        }
        WaitReason::NoMatch { .. } | WaitReason::Tainted { .. } | WaitReason::ClosedPool { .. } => {
            Some("no node with its labels may take it; see `troupe why`".to_owned())
        }
        _ => None,
    }
}

/// Whether any job of the run has started.
pub(super) fn has_started(state: &ClusterState, id: RunId) -> bool {
    state.jobs_of(id).any(|(_, job)| job.started_at.0 > 0)
}

/// Lists the names of the first jobs, followed by the number of further jobs.
fn job_names<'a>(jobs: impl Iterator<Item = &'a Job>) -> String {
    let mut jobs = jobs.fuse();
    let name = |job: &'a Job| if job.name.is_empty() { &*job.key } else { &*job.name };
    let names: Vec<&str> = jobs.by_ref().take(MAX_JOB_NAMES).map(name).collect();

    match jobs.count() {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

fn with_flaky_retry(description: String, was_retried: bool) -> String {
    if was_retried { format!("{description}, with a retry for flaky tests") } else { description }
}

fn with_cause(description: String, test: Option<&str>, error: Option<&str>) -> String {
    match (test, error) {
        (Some(test), Some(error)) if !error.contains(test) => {
            format!("{description}; first failed test: {test}: {error}")
        }
        (Some(test), _) => format!("{description}; first failed test: {test}"),
        (None, Some(error)) => format!("{description}; {error}"),
        (None, None) => description,
    }
}
