//! Shows runs, jobs and nodes the same way on all pages.

use std::collections::{BTreeMap, BTreeSet};

use api::query::{Queries, RunQueries};
use cluster_state::HoldReason;
use common::duration;
use common::text::{count, shorten};
use domain::{EventKind, Job, JobId, JobState, NodeId, Outcome, Run, RunId, Timestamp};
use maud::{Markup, html};

use crate::html::{Status, widgets};
use crate::visit::{Visit, url};

const MAX_EARLIER_ATTEMPTS: usize = 3;

pub(super) fn outcome_status(outcome: Outcome) -> Status {
    match outcome {
        Outcome::Succeeded => Status::Succeeded,
        Outcome::Failed => Status::Failed,
        Outcome::Cancelled => Status::Cancelled,
        Outcome::TimedOut => Status::TimedOut,
        Outcome::Skipped => Status::Skipped,
        Outcome::Lost => Status::Lost,
    }
}

pub(super) fn job_status(queries: &RunQueries, id: JobId, job: &Job) -> Status {
    match job.state {
        JobState::Finished(_) if queries.is_rejected_job(id) => Status::Rejected,
        JobState::Finished(outcome) => outcome_status(outcome),
        JobState::Waiting(_) | JobState::Deciding => Status::Waiting,
        _ if queries.is_paused(id.run) => Status::Paused,
        JobState::Queued => Status::Queued,
        JobState::Held => match queries.hold_reason(id) {
            Some(HoldReason::Approval | HoldReason::Review) => Status::Held,
            _ => Status::Waiting,
        },
        JobState::Placed | JobState::Running => Status::Running,
        JobState::Open => most_active_status(queries, queries.group_members(id).collect()),
    }
}

fn most_active_status(queries: &RunQueries, jobs: Vec<(JobId, &Job)>) -> Status {
    let all: Vec<_> = jobs.into_iter().map(|(id, job)| job_status(queries, id, job)).collect();
    let order = [Status::Paused, Status::Running, Status::Queued, Status::Held];
    order.into_iter().find(|status| all.contains(status)).unwrap_or(Status::Waiting)
}

pub(super) fn run_status(queries: &RunQueries, id: RunId, run: &Run) -> Status {
    if run.outcome == Some(Outcome::Succeeded) && queries.count_unserved_jobs(id) > 0 {
        return Status::Partial;
    }
    if run.outcome.is_some() && queries.is_rejected_run(id) {
        return Status::Rejected;
    }
    if queries.is_failing(id) && !queries.is_rejected_run(id) {
        return Status::Failing;
    }
    run.outcome.map_or_else(|| most_active_status(queries, queries.jobs_of(id).collect()), outcome_status)
}

pub(super) fn job_name(job: &Job) -> &str {
    if job.name.trim().is_empty() { &job.key } else { &job.name }
}

pub(super) fn run_title(run: &Run) -> String {
    let title = run.display_title();
    let own_title = if title == &*run.name { "" } else { title };
    let titles = [own_title, short_workflow(&run.name), &run.path];
    shorten(titles.into_iter().find(|title| !title.trim().is_empty()).unwrap_or("Run"), 120)
}

pub(super) fn repo_name<'a>(queries: &'a Queries, run: &Run) -> Option<&'a str> {
    Some(queries.repo(run.repo?)?.name.as_str())
}

/// Formats the one number that pages show for a run: `github.run_number`, which a rerun keeps. Ad hoc jobs and the runs
/// that Troupe starts for itself have none, and get the number that commands take.
pub(super) fn run_number(queries: &RunQueries, id: RunId, run: &Run) -> String {
    match queries.github_run_number(id, run) {
        Some(number) => format!("build {number}"),
        None => format!("run {}", run.number),
    }
}

/// Names a run within a sentence, as in "build 6 of shop / CI".
pub(super) fn run_label(queries: &RunQueries, id: RunId, run: &Run) -> String {
    let mut label = run_number(queries, id, run);
    if let attempt @ 2.. = queries.github_run_attempt(id) {
        label += &format!(" (attempt {attempt})");
    }

    match repo_name(queries, run) {
        Some(repo) => format!("{label} of {repo} / {}", shorten(short_workflow(&run.name), 60)),
        None => label,
    }
}

/// Links to a run's repository, and to the other runs of its workflow.
pub(super) fn run_crumbs(queries: &Queries, run: &Run) -> Markup {
    let workflow = if run.name.trim().is_empty() { "Runs" } else { short_workflow(&run.name) };
    html! {
        @if let Some(repo) = repo_name(queries, run) {
            a href={ "/repos/" (repo) } { (repo) } " / "
            a href=(url("/runs", [("repo", repo), ("workflow", &run.path)])) { (workflow) }
        } @else { a href="/runs" { "Runs" } }
    }
}

pub(super) fn run_link(queries: &RunQueries, id: RunId) -> Markup {
    html! {
        @if let Some(run) = queries.run(id) { a href={ "/runs/" (id) } { (run_label(queries, id, run)) } }
        @else { "an expired run" }
    }
}

pub(super) fn job_link(id: JobId, job: &Job) -> Markup {
    html! { a.name href={ "/jobs/" (id) } { (shorten(job_name(job), 120)) } }
}

pub(super) fn node_link(visit: &Visit, queries: &Queries, id: NodeId) -> Markup {
    html! {
        @match queries.node(id) {
            Some(node) if visit.caller.is_anonymous() => (node.name),
            Some(node) => a href={ "/nodes/" (node.name) } { (node.name) },
            None => (queries.last_name_of(id).map_or("a removed node", |name| name.as_str())),
        }
    }
}

pub(super) fn short_ref(git_ref: &str) -> &str {
    ["refs/heads/", "refs/tags/", "refs/"]
        .iter()
        .find_map(|start| git_ref.strip_prefix(start))
        .unwrap_or(git_ref)
}

/// Takes a workflow's path, or its name, which is the path unless the file gives one.
pub(super) fn short_workflow(name: &str) -> &str {
    name.split_once("/workflows/")
        .filter(|(folder, _)| folder.starts_with('.'))
        .map_or(name, |(_, file)| file)
}

pub(super) fn commit_url(repo: &str, commit: &str) -> String {
    format!("/commit/{repo}/{}", crate::visit::encode(commit))
}

pub(super) fn pull_request_url(repo: &str, number: u64) -> String {
    format!("/pull/{repo}/{number}")
}

pub(super) fn short_commit(commit: &str) -> &str {
    commit.get(..7).unwrap_or(commit)
}

impl Visit {
    /// Returns `end`, or the current time if `end` is not set yet.
    pub(super) fn end_or_now(&self, end: Timestamp) -> u64 {
        if end.0 == 0 { self.now } else { end.0 }
    }

    /// Formats the time from `start` to `end`, or to now if `end` is not set. Empty if `start` is not set.
    pub(super) fn elapsed(&self, start: Timestamp, end: Timestamp) -> String {
        if start.0 == 0 {
            String::new()
        } else {
            duration::format(self.end_or_now(end).saturating_sub(start.0))
        }
    }
}

/// Returns the branch or tag, as the filter `branch` takes it.
pub(super) fn run_branch(run: &Run) -> &str {
    let git_ref = &run.event.git_ref;
    let name = git_ref.strip_prefix("refs/heads/").or_else(|| git_ref.strip_prefix("refs/tags/"));
    run.event.pull_request().map_or(name.unwrap_or(git_ref), |pull| &pull.branch)
}

/// Gives a run and its reruns one row, which shows the latest of them.
pub(super) fn run_list(visit: &Visit, queries: &RunQueries, ids: &[RunId], if_empty: &str) -> Markup {
    if ids.is_empty() {
        return widgets::empty(if_empty);
    }
    let mut shown = BTreeSet::new();
    let mut rows = Vec::new();
    for id in ids {
        // A rollback has a row of its own, because it does not replace the result of its run.
        let is_rollback = queries.run(*id).is_some_and(|run| run.rollback.is_some());
        let mut attempts = queries.attempts_of_family(*id);
        attempts.retain(|(other, run)| if is_rollback { other == id } else { run.rollback.is_none() });
        if let [earlier @ .., (latest, run)] = &attempts[..]
            && shown.insert(*latest)
        {
            rows.push(run_row(visit, queries, *latest, run, earlier));
        }
    }
    html! { ul.rows.runs { @for row in rows { (row) } } }
}

fn run_row(visit: &Visit, queries: &RunQueries, id: RunId, run: &Run, earlier: &[(RunId, &Run)]) -> Markup {
    let title = run_title(run);
    let repo = repo_name(queries, run);
    let failed_jobs = queries
        .jobs_of(id)
        .filter(|(_, job)| job.attempts > 0 && job.result().is_some_and(Outcome::is_failure))
        .count();
    // A trial's commit has no page.
    let commit = Some(run.event.status_commit()).filter(|commit| !commit.is_empty());
    html! {
        li.row id={ "run-" (id) } {
            (run_status(queries, id, run).icon())
            div.grow {
                a.name href={ "/runs/" (id) } { (title) }
                @if let Some(line) = queries.failure_line(id) {
                    div.run-failure[!queries.is_rejected_run(id)] {
                        @if queries.has_failed_only_by_flakes(id) { (Status::Held.pill_with("Known flaky test")) " " }
                        @if failed_jobs > 1 { (failed_jobs) " jobs failed, first " } (line)
                    }
                }
                div.muted {
                    @if let Some(repo) = repo { (repo) " / " (shorten(short_workflow(&run.name), 60)) " · " }
                    (run_number(queries, id, run))
                    @if !earlier.is_empty() { ", attempt " (queries.github_run_attempt(id)) }
                }
                @for (id, run) in earlier.iter().rev().take(MAX_EARLIER_ATTEMPTS) {
                    div.earlier-attempt {
                        (run_status(queries, *id, run).icon()) " "
                        a href={ "/runs/" (id) } { "Attempt " (queries.github_run_attempt(*id)) }
                        @if let Some(line) = queries.failure_line(*id) { " · " (line) }
                    }
                }
                @if earlier.len() > MAX_EARLIER_ATTEMPTS {
                    div.earlier-attempt { "and " (count(earlier.len() - MAX_EARLIER_ATTEMPTS, "earlier attempt")) }
                }
            }
            div.source.muted {
                @if !run.event.git_ref.is_empty() { span.tag { (shorten(short_ref(run_branch(run)), 40)) } " " }
                @if let Some(pull) = run.event.pull_request() {
                    (optional_link(repo.map(|repo| pull_request_url(repo, pull.number)), html! { "#" (pull.number) })) " "
                }
                @if !run.event.commit.is_empty() {
                    (optional_link(repo.zip(commit).map(|(repo, commit)| commit_url(repo, commit)), html! { code { (short_commit(&run.event.commit)) } }))
                }
            }
            div.person.muted { (cause(queries, run)) }
            div.end { (visit.time(run.created_at.0)) " " br; (visit.elapsed(run.created_at, run.finished_at)) }
        }
    }
}

fn optional_link(href: Option<String>, label: Markup) -> Markup {
    html! { @if let Some(href) = href { a href=(href) { (label) } } @else { (label) } }
}

/// Describes what caused a run, such as "push by ada".
pub(super) fn cause(queries: &Queries, run: &Run) -> String {
    let (what, who) = match &run.rerun_by {
        Some(sender) if run.rollback.is_some() => ("rollback".to_owned(), &**sender),
        Some(sender) => ("rerun".to_owned(), &**sender),
        None if run.event.warm_up.is_some() => ("warm-up".to_owned(), "Troupe"),
        None if run.event.kind == EventKind::Schedule && run.repo.is_some() => ("schedule".to_owned(), ""),
        None if run.event.is_trial() => ("trial".to_owned(), run.event.sender.as_str()),
        None => (run.event.kind.as_str().replace('_', " "), run.event.sender.as_str()),
    };
    let what = if run.event.shadow().is_some() { format!("{what} in shadow") } else { what };
    if who.is_empty() { what } else { format!("{what} by {}", shorten(queries.sender_name(who), 40)) }
}

/// Renders the inputs of a dispatch in full, because somebody may approve what they say.
pub(super) fn inputs(all: &BTreeMap<String, String>) -> Markup {
    let rows = html! { @for (name, value) in all { tr { td { (name) } td.long { code { (value) } } } } };
    html! { @if !all.is_empty() { (widgets::table_card("Inputs", &["Name", "Value"], "", rows)) } }
}

/// Renders what a role or a token is limited to.
pub(super) fn granted_repos(repos: &[String], ad_hoc: bool) -> Markup {
    widgets::tags(repos.iter().map(String::as_str).chain(ad_hoc.then_some("ad hoc jobs")))
}

pub(super) fn statement_link(attempt: &str, artifact: &str) -> Markup {
    html! { a href=(url(&format!("/attempts/{attempt}/provenance"), [("name", artifact)])) { "Statement" } }
}
