//! Shows runs, jobs and nodes the same way on all pages.

use domain::{ClusterState, Job, JobId, JobState, NodeId, Outcome, Run, RunId, Timestamp};
use maud::{Markup, html};
use pages::text::{duration, shorten};
use pages::{Status, widgets};

use super::Visit;

pub(super) fn status_of(outcome: Outcome) -> Status {
    match outcome {
        Outcome::Succeeded => Status::Succeeded,
        Outcome::Failed => Status::Failed,
        Outcome::Cancelled => Status::Cancelled,
        Outcome::TimedOut => Status::TimedOut,
        Outcome::Skipped => Status::Skipped,
        Outcome::Lost => Status::Lost,
    }
}

pub(super) fn job_status(state: &ClusterState, id: JobId, job: &Job) -> Status {
    match job.state {
        JobState::Finished(outcome) => status_of(outcome),
        JobState::Waiting(_) | JobState::Deciding => Status::Waiting,
        _ if state.paused_runs.contains(&id.run) => Status::Paused,
        JobState::Queued => Status::Queued,
        JobState::Held => Status::Held,
        JobState::Placed | JobState::Running => Status::Running,
        JobState::Open => busiest(state, state.members(id.run, id.index).collect()),
    }
}

fn busiest(state: &ClusterState, jobs: Vec<(JobId, &Job)>) -> Status {
    let all: Vec<_> = jobs.into_iter().map(|(id, job)| job_status(state, id, job)).collect();
    let order = [Status::Paused, Status::Running, Status::Queued, Status::Held];
    order.into_iter().find(|status| all.contains(status)).unwrap_or(Status::Waiting)
}

pub(super) fn run_status(state: &ClusterState, id: RunId, run: &Run) -> Status {
    run.outcome.map_or_else(|| busiest(state, state.jobs_of(id).collect()), status_of)
}

pub(super) fn job_name(job: &Job) -> &str {
    if job.name.trim().is_empty() { &job.key } else { &job.name }
}

pub(super) fn run_title(run: &Run) -> String {
    let titles = [&*run.title, &run.event.title, &run.name, &run.path];
    shorten(titles.into_iter().find(|title| !title.trim().is_empty()).unwrap_or("Run"), 120)
}

pub(super) fn repo_name<'a>(state: &'a ClusterState, run: &Run) -> Option<&'a str> {
    Some(state.repos.get(&run.repo?)?.name.as_str())
}

/// `REPO#NUMBER`, as the command line takes it.
pub(super) fn run_label(state: &ClusterState, run: &Run) -> String {
    format!("{}#{}", repo_name(state, run).unwrap_or_default(), run.number)
}

pub(super) fn run_link(state: &ClusterState, id: RunId) -> Markup {
    html! {
        @if let Some(run) = state.runs.get(&id) { a href={ "/runs/" (id) } { (run_label(state, run)) } }
        @else { "an expired run" }
    }
}

pub(super) fn job_link(id: JobId, job: &Job) -> Markup {
    html! { a.name href={ "/jobs/" (id) } { (shorten(job_name(job), 120)) } }
}

pub(super) fn node_link(state: &ClusterState, id: NodeId) -> Markup {
    html! {
        @if let Some(node) = state.nodes.get(&id) { a href={ "/nodes/" (node.name) } { (node.name) } }
        @else { "a removed node" }
    }
}

/// The name of the token for `token:ID`, else the sender as it is.
pub(super) fn person<'a>(state: &'a ClusterState, sender: &'a str) -> &'a str {
    state.token_of_sender(sender).map_or(sender, |token| &token.name)
}

pub(super) fn short_ref(git_ref: &str) -> &str {
    ["refs/heads/", "refs/tags/", "refs/"]
        .iter()
        .find_map(|start| git_ref.strip_prefix(start))
        .unwrap_or(git_ref)
}

pub(super) fn short_commit(commit: &str) -> &str {
    commit.get(..7).unwrap_or(commit)
}

impl Visit {
    /// Now, for an end that has not come yet.
    pub(super) fn or_now(&self, end: Timestamp) -> u64 {
        if end.0 == 0 { self.now } else { end.0 }
    }

    /// Empty before the start.
    pub(super) fn elapsed(&self, start: Timestamp, end: Timestamp) -> String {
        if start.0 == 0 { String::new() } else { duration(self.or_now(end).saturating_sub(start.0)) }
    }
}

pub(super) fn run_list(visit: &Visit, state: &ClusterState, ids: &[RunId], if_empty: &str) -> Markup {
    if ids.is_empty() {
        return widgets::empty(if_empty);
    }
    html! {
        ul.rows {
            @for (id, run) in ids.iter().filter_map(|id| Some((*id, state.runs.get(id)?))) {
                li.row id={ "run-" (id) } {
                    (run_status(state, id, run).icon())
                    div.grow {
                        a.name href={ "/runs/" (id) } { (run_title(run)) }
                        div.muted {
                            (run_label(state, run)) " · "
                            @if !run.path.is_empty() { (shorten(&run.name, 60)) " · " }
                            (cause(state, run)) " "
                            @if !run.event.git_ref.is_empty() { span.tag { (shorten(short_ref(&run.event.git_ref), 40)) } }
                        }
                    }
                    div.end { (visit.time(run.created_at.0)) br; (visit.elapsed(run.created_at, run.finished_at)) }
                }
            }
        }
    }
}

/// "push by ada".
pub(super) fn cause(state: &ClusterState, run: &Run) -> String {
    let (what, who) = match &run.rerun_by {
        Some(sender) => ("rerun".to_owned(), &**sender),
        None => (run.event.kind.as_str().replace('_', " "), run.event.sender.as_str()),
    };
    if who.is_empty() { what } else { format!("{what} by {}", shorten(person(state, who), 40)) }
}
