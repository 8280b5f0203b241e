//! `troupe run show`: prints a run's details, jobs and annotations, and optionally its attempts and steps.

use serde_json::json;

use crate::run_view::{exit_code, short_commit, suggest_next};
use crate::target::{Target, find_job};
use crate::{Client, Failure, hints, jobs, output, table, times};
use api_model::dto::{
    ActionView, AnnotationView, AttemptView, JobView, PullRequestView, RunAttemptView, RunView, TimePart,
    format_millis,
};
use api_model::operations::jobs::ListAttempts;
use api_model::operations::runs::GetRun;

pub async fn show(client: &Client, target: Target, steps: bool, json: bool) -> Result<u8, Failure> {
    let answer = client.call(&GetRun { run: target.run().to_string() }).await?;
    let whole = answer.parse()?;
    let mut run = whole.clone();
    let mut report = json!(answer);
    let mut code = exit_code(run.outcome.as_deref());
    if let Target::Job(job) = target {
        code = exit_code(find_job(job, &whole)?.outcome.as_deref());
        run.jobs = target.jobs(&whole)?.into_iter().map(|(_, job)| job.clone()).collect();
        run.annotations.retain(|annotation| run.jobs.iter().any(|job| job.id == annotation.job));
        report = json!(run);
    }
    let mut all = Vec::new();
    for (index, job) in run.jobs.iter().enumerate().filter(|_| steps) {
        let attempts = client.get(&ListAttempts { job: job.id.clone() }).await?;
        report["jobs"][index]["history"] = json!(attempts.items);
        all.extend(attempts.items);
    }
    if json {
        return output::print_json(&report).map(|()| code);
    }
    print_details(&run, client.addr())?;
    if !run.jobs.is_empty() {
        output::print("")?;
        table::print(&jobs::COLUMNS, run.jobs.iter().map(jobs::row))?;
    }
    if !run.annotations.is_empty() {
        output::print("")?;
        table::print(
            &["said", "job", "place", "message"],
            run.annotations.iter().map(|one| annotation_row(&run, one)),
        )?;
    }
    if !run.rebuilds.is_empty() {
        output::print("")?;
        table::print(
            &["rebuild", "job", "result"],
            run.rebuilds.iter().map(|one| vec![one.id.clone(), one.job.clone(), one.describe()]),
        )?;
    }
    print_times(&run, steps)?;
    if !all.is_empty() {
        output::print("")?;
        let columns = ["attempt", "step", "outcome", "exit", "signal", "node", "took", "reason"];
        table::print(&columns, all.iter().flat_map(attempt_rows))?;
    }
    suggest_next(target.run(), &whole, false);
    Ok(code)
}

/// Formats an annotation as a table row: level, job, location and message.
#[must_use]
pub fn annotation_row(run: &RunView, one: &AnnotationView) -> Vec<String> {
    let job = run.jobs.iter().find(|job| job.id == one.job);
    let numbers = [one.line, one.column].into_iter().flatten().map(|number| format!(":{number}"));
    let place = match one.file.is_empty() {
        true => format!("step {}", one.step),
        false => [one.file.clone()].into_iter().chain(numbers).collect(),
    };
    let title = if one.title.is_empty() { String::new() } else { format!("{}: ", one.title) };
    let key = job.map_or_else(|| one.job.clone(), |job| job.key.clone());
    vec![one.level.clone(), key, place, table::one_line(&format!("{title}{}", one.message))]
}

/// Prints where the time of each job went. Without `all_parts`, sums up the short ones.
fn print_times(run: &RunView, all_parts: bool) -> Result<(), Failure> {
    let rows = Vec::from_iter(run.jobs.iter().flat_map(|job| time_rows(job, all_parts)));
    if !rows.is_empty() {
        output::print("")?;
        table::print(&["job", "part", "took", "usually"], rows.into_iter())?;
    }
    for (job, setup) in run.jobs.iter().filter_map(|job| Some((job, job.setup.as_ref()?))) {
        // Reuse is on by default, and many jobs have no set-up to reuse.
        if setup.steps == 0 && !all_parts {
            continue;
        }
        let builder = match (setup.reuse.as_str(), &setup.builder) {
            ("hit", Some(run)) => format!(" Run {run} built the snapshot."),
            (_, Some(run)) => format!(" Run {run} is for the next snapshot."),
            ("off", None) => " `troupe repo edit NAME --reuse-setup true` turns reuse on.".to_owned(),
            _ => String::new(),
        };
        let sentence = setup.describe(|number| format!("run #{number}"));
        output::print(&table::sanitize(&format!("{}: {sentence}{builder}", job.key)))?;
    }
    for (job, cache) in run.jobs.iter().filter_map(|job| Some((job, job.build_cache.as_ref()?))) {
        output::print(&table::sanitize(&format!("{}: {}", job.key, cache.describe())))?;
    }
    Ok(())
}

fn time_rows(job: &JobView, all_parts: bool) -> Vec<Vec<String>> {
    let total: u64 = job.time.iter().map(|part| part.millis).sum();
    let is_shown = |part: &&TimePart| {
        all_parts || part.millis.max(part.usual_millis.unwrap_or(0)) * SHOWN_SHARE >= total
    };
    let (shown, rest): (Vec<_>, Vec<_>) = job.time.iter().partition(is_shown);
    let row = |name: String, parts: &[&TimePart]| {
        let usual = parts.iter().filter_map(|part| part.usual_millis).reduce(|sum, one| sum + one);
        let took = format_millis(parts.iter().map(|part| part.millis).sum());
        vec![job.key.clone(), name, took, table::or_dash(usual.map(format_millis).as_deref())]
    };
    let name = |part: &TimePart| {
        let number = part.step.map(|step| format!("{step} ")).unwrap_or_default();
        format!("{number}{}", table::sanitize(&part.name)).chars().take(MAX_STEP_NAME + 2).collect()
    };
    let rest = (!rest.is_empty()).then(|| row("The rest".to_owned(), &rest));
    shown.iter().map(|part| row(name(part), &[part])).chain(rest).collect()
}

/// Prints everything about a run except its jobs.
fn print_details(run: &RunView, addr: &str) -> Result<(), Failure> {
    let joined = |parts: &[(&str, &str)]| {
        let shown = parts.iter().filter(|(_, text)| !text.is_empty());
        shown.map(|(before, text)| format!("{before}{text}")).collect::<String>()
    };
    let merge_commit = run.merge_commit.as_ref().filter(|merge| **merge != run.commit);
    let merged = merge_commit.map(|merge| format!(", built as the merge {}", short_commit(merge)));
    let commit = format!("{}{}", short_commit(&run.commit), merged.unwrap_or_default());
    let title_is_cron = run.event == "schedule" && run.display_title.is_some();
    let title = if title_is_cron { "" } else { &run.title };

    table::print_fields(&[
        ("run", run.id.clone()),
        ("repo", run.repo.clone().unwrap_or_default()),
        ("number", run.number.to_string()),
        (
            "workflow",
            if run.name == run.path {
                run.path.clone()
            } else {
                joined(&[("", &run.name), (", ", &run.path)])
            },
        ),
        ("build", format_build(run)),
        ("event", joined(&[("", &run.event), (" of ", &run.git_ref), (" by ", &run.sender)])),
        ("schedule", if title_is_cron { &run.title } else { "" }.to_owned()),
        ("trial", if run.trial { "of a working tree" } else { "" }.to_owned()),
        ("shadow", if run.shadow { "counts only for the comparison with the forge" } else { "" }.to_owned()),
        ("pull request", run.pull_request.as_ref().map(format_pull_request).unwrap_or_default()),
        ("inputs", lines(run.inputs.iter().map(|(name, value)| format!("{name}={value}")))),
        ("trust", run.trust.as_deref().unwrap_or_default().replace('_', " ")),
        ("commit", joined(&[("", &commit), (" ", title)])),
        ("delivery", run.delivery.clone().unwrap_or_default()),
        ("rerun of", format_rerun(run)),
        ("rolls back", run.rollback.as_ref().map(format_rollback).unwrap_or_default()),
        ("attempts", lines(run.run_attempts.iter().map(|one| format_run_attempt(run, one)))),
        ("rebuild of", run.rebuild_of.clone().unwrap_or_default()),
        ("warm-up", run.warm_up.clone().unwrap_or_default()),
        ("set-up of", run.snapshot_of.clone().unwrap_or_default()),
        ("outcome", format_outcome(run)),
        ("failing", if run.failing { "the run can no longer succeed" } else { "" }.to_owned()),
        ("debug", format_debug(run)),
        ("entered", format_entered(run)),
        ("untrusted", lines(run.jobs.iter().flat_map(format_influences))),
        ("paused", format_pause(run)),
        ("approval", format_approval(run)),
        ("age", times::age(run.created_at)),
        ("took", times::elapsed(run.created_at, run.finished_at)),
        ("expected end", run.expected_end_at.map(|at| times::relative(Some(at))).unwrap_or_default()),
        ("error", run.error.clone().unwrap_or_default()),
        ("tests", lines(run.jobs.iter().filter_map(format_tests))),
        ("retries", lines(run.jobs.iter().filter_map(|job| job.describe_flaky_retry()))),
        ("warnings", run.warnings.join("\n")),
        ("actions", lines(run.actions.iter().map(format_action))),
        ("page", format!("{addr}/runs/{}", run.id)),
    ])
}

fn lines(all: impl Iterator<Item = String>) -> String {
    Vec::from_iter(all.map(|line| table::sanitize(&line))).join("\n")
}

/// Formats `github.run_number`, and for a rerun its attempt.
fn format_build(run: &RunView) -> String {
    match (run.github_run_number, run.github_run_attempt) {
        (Some(number), Some(attempt @ 2..)) => format!("{number}, attempt {attempt}"),
        (Some(number), _) => number.to_string(),
        (None, _) => String::new(),
    }
}

fn format_pull_request(PullRequestView { number, branch, base }: &PullRequestView) -> String {
    format!("#{number}, {branch} into {base}")
}

fn format_run_attempt(run: &RunView, one: &RunAttemptView) -> String {
    let name = run.repo.as_ref().map_or_else(|| one.id.clone(), |repo| format!("{repo}#{}", one.number));
    let jobs = if one.only_jobs.is_empty() { "all jobs".to_owned() } else { one.only_jobs.join(", ") };
    let this = if one.id == run.id { " (this run)" } else { "" };
    format!("{name} {}: {jobs}{this}", one.outcome.as_deref().unwrap_or("open"))
}

fn format_tests(job: &JobView) -> Option<String> {
    let tests = job.tests.as_ref()?;
    let first = tests.first_failed.as_ref().map(|name| format!("; first failed: {name}")).unwrap_or_default();
    Some(format!("{}: {}{first}", job.key, tests.describe()))
}

/// Formats an action's `uses` value with the short hash of the commit it resolved to.
fn format_action(action: &ActionView) -> String {
    format!("{} at {}", action.uses, short_commit(&action.commit))
}

fn format_rollback(rollback: &api_model::dto::RollbackView) -> String {
    let reason = if rollback.reason.is_empty() { String::new() } else { format!(": {}", rollback.reason) };
    format!("{}{reason}", rollback.environment)
}

fn format_rerun(run: &RunView) -> String {
    let by = run.rerun_by.as_ref().map(|by| format!(" by {by}")).unwrap_or_default();
    run.rerun_of.as_ref().map(|of| format!("{of}{by}")).unwrap_or_default()
}

/// Says how long a debug run keeps failed jobs, and which it keeps now.
fn format_debug(run: &RunView) -> String {
    let limit = run.keep_seconds.map(|seconds| common::duration::format(u64::from(seconds) * 1000));
    let kept = run.jobs.iter().filter(|job| job.kept_until.is_some()).map(hints::for_kept_job);
    Vec::from_iter(limit.map(|time| format!("failed jobs are kept for {time}")).into_iter().chain(kept))
        .join("\n")
}

fn format_entered(run: &RunView) -> String {
    let entered = run.jobs.iter().filter(|job| !job.entered_by.is_empty());
    let line = |job: &JobView| {
        format!("{} by {}; no caches or snapshots were saved after that", job.key, job.entered_by.join(", "))
    };
    Vec::from_iter(entered.map(line)).join("\n")
}

fn format_influences(job: &JobView) -> impl Iterator<Item = String> {
    job.influences.iter().map(|influence| format!("{}: {influence}", job.key))
}

fn format_outcome(run: &RunView) -> String {
    let open = if run.cancel_requested { "open, cancelling" } else { "open" };
    outcome(run).unwrap_or_else(|| open.to_owned())
}

/// Returns the outcome for people, which tells a run whose jobs found no node from a whole one.
pub(super) fn outcome(run: &RunView) -> Option<String> {
    let is_partial = run.unserved_jobs > 0 && run.outcome.as_deref() == Some("succeeded");
    run.outcome.clone().map(|outcome| if is_partial { format!("{outcome} in part") } else { outcome })
}

/// Describes who approved the run, or how to approve it. Empty if the run needs no approval.
fn format_approval(run: &RunView) -> String {
    match (&run.approved_by, run.needs_approval) {
        (Some(by), _) => format!("by {by}"),
        (None, true) => format!("needed: troupe run approve {}", run.id),
        (None, false) => String::new(),
    }
}

/// Describes how long the run has been paused and by whom. Empty if the run is not paused.
fn format_pause(run: &RunView) -> String {
    let by =
        run.paused_by.as_ref().filter(|by| !by.is_empty()).map(|by| format!(" by {by}")).unwrap_or_default();
    run.paused_at.map(|at| format!("for {}{by}", times::age(Some(at)))).unwrap_or_default()
}

/// Longest step name to show, in characters.
const MAX_STEP_NAME: usize = 48;
/// A part gets its own row if it is at least one in this many of its job's time.
const SHOWN_SHARE: u64 = 10;

/// Returns a row for the attempt, and one for each of its steps.
fn attempt_rows(attempt: &AttemptView) -> Vec<Vec<String>> {
    fn or_dash(value: Option<impl ToString>) -> String {
        value.map_or_else(|| "-".to_owned(), |value| value.to_string())
    }
    let dash = || "-".to_owned();
    let node = attempt.node_name.as_ref().unwrap_or(&attempt.node).clone();
    let took = times::elapsed(attempt.started_at, attempt.finished_at);
    let reason = table::or_dash(Some(&attempt.reason));
    let whole =
        [attempt.id.clone(), dash(), or_dash(attempt.outcome.as_ref()), dash(), dash(), node, took, reason];
    let mut rows = vec![whole.to_vec()];
    // A step that was running when its attempt was lost has no end time, so use the attempt's.
    let end = attempt.finished_at;
    for (index, step) in attempt.steps.iter().enumerate() {
        rows.push(vec![
            attempt.id.clone(),
            // Number steps from 1, to match the step numbers in failure reasons.
            format!("{} {}", index + 1, table::sanitize(&step.name))
                .trim_end()
                .chars()
                .take(MAX_STEP_NAME)
                .collect(),
            or_dash(step.outcome.as_ref()),
            or_dash(step.exit_code),
            or_dash(step.signal),
            dash(),
            times::elapsed(step.started_at, step.finished_at.or(end)),
            dash(),
        ]);
    }
    rows
}
