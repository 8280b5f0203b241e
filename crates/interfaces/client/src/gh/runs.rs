//! Describes runs, jobs and steps in gh's words. Pure.

use domain::JobId;
use serde_json::{Value, json};

use super::fields::{numeric_id, time};
use crate::reference::JOB_NUMBERS_PER_RUN;
use api_model::dto::{JobView, RunView, StepView};

pub const FIELDS: [&str; 16] = [
    "attempt",
    "conclusion",
    "createdAt",
    "databaseId",
    "displayTitle",
    "event",
    "headBranch",
    "headSha",
    "name",
    "number",
    "startedAt",
    "status",
    "updatedAt",
    "url",
    "workflowDatabaseId",
    "workflowName",
];

/// The values of `--status`. No run is ever `requested`, `pending`, `neutral` or `stale`.
pub const STATUSES: [&str; 15] = [
    "queued",
    "in_progress",
    "waiting",
    "action_required",
    "completed",
    "success",
    "failure",
    "startup_failure",
    "cancelled",
    "skipped",
    "timed_out",
    "requested",
    "pending",
    "neutral",
    "stale",
];

const INDEXES: u64 = 100_000;

/// gh names a job by a number alone. Here that is its run's number, four check digits, and five for its index. The check
/// digits keep it from naming a job of another repository.
pub fn job_number(run: &RunView, index: usize) -> u64 {
    let check = numeric_id(&run.id) % (JOB_NUMBERS_PER_RUN / INDEXES);
    run.number * JOB_NUMBERS_PER_RUN + check * INDEXES + index as u64
}

pub fn conclusion(outcome: Option<&str>) -> &str {
    match outcome.unwrap_or_default() {
        "succeeded" => "success",
        "failed" | "lost" => "failure",
        same => same,
    }
}

pub fn job_status(job: &JobView) -> &'static str {
    match job.state.as_str() {
        "finished" => "completed",
        "placed" | "running" => "in_progress",
        "held" if job.environment.is_some() => "waiting",
        _ => "queued",
    }
}

/// An open run must come with its jobs.
pub fn status(run: &RunView) -> &'static str {
    let has_job = |status| run.jobs.iter().any(|job| job_status(job) == status);
    match run.outcome {
        Some(_) => "completed",
        None if run.needs_approval || has_job("waiting") && !has_job("in_progress") => "waiting",
        None if run.jobs.iter().any(|job| job.attempts > 0) => "in_progress",
        None => "queued",
    }
}

pub fn has_status(run: &RunView, wanted: &str) -> bool {
    match wanted {
        "action_required" => run.needs_approval,
        "startup_failure" => run.error.is_some(),
        _ => [status(run), conclusion(run.outcome.as_deref())].contains(&wanted),
    }
}

pub fn describe_run(run: &RunView, addr: &str) -> Value {
    // Ad hoc runs, and those of early releases, have no numeric id.
    let id = run.github_run_id.as_ref().and_then(|id| id.parse::<u64>().ok());
    let own_branch = ["refs/heads/", "refs/tags/"].iter().find_map(|prefix| run.git_ref.strip_prefix(prefix));
    json!({
        "attempt": run.github_run_attempt.unwrap_or(1),
        "conclusion": conclusion(run.outcome.as_deref()),
        "createdAt": time(run.run_attempts.first().map_or(run.created_at, |first| first.created_at)),
        "databaseId": id.map_or_else(|| json!(run.id), Value::from),
        "displayTitle": crate::run_view::title(run),
        "event": run.event,
        "headBranch": run.pull_request.as_ref().map_or(own_branch.unwrap_or(&run.git_ref), |pull| &pull.branch),
        "headSha": run.commit,
        "name": run.name,
        "number": run.github_run_number.unwrap_or_default(),
        "startedAt": time(run.created_at),
        "status": status(run),
        "updatedAt": time(run.finished_at.or(run.created_at)),
        "url": format!("{addr}/runs/{}", run.id),
        "workflowDatabaseId": numeric_id(&run.path),
        "workflowName": run.name,
    })
}

pub fn job_name(job: &JobView) -> &str {
    if job.name.is_empty() { &job.key } else { &job.name }
}

pub fn describe_job(run: &RunView, id: JobId, job: &JobView, steps: &[StepView], addr: &str) -> Value {
    json!({
        "completedAt": time(job.finished_at),
        "conclusion": conclusion(job.outcome.as_deref()),
        "databaseId": job_number(run, id.index.into()),
        "name": job_name(job),
        "startedAt": time(job.started_at),
        "status": job_status(job),
        "steps": Value::from_iter(steps.iter().zip(1..).map(|(step, number)| describe_step(step, number))),
        "url": format!("{addr}/jobs/{id}"),
    })
}

fn describe_step(step: &StepView, number: u32) -> Value {
    let unfinished = if step.started_at.is_some() { "in_progress" } else { "queued" };
    json!({
        "completedAt": time(step.finished_at),
        "conclusion": conclusion(step.outcome.as_deref()),
        "name": step.name,
        "number": number,
        "startedAt": time(step.started_at),
        "status": if step.outcome.is_some() { "completed" } else { unfinished },
    })
}
