//! Shows a commit's verdict and its checks, the same way on all pages.

use std::collections::BTreeSet;

use api::dto::{VerdictView, WorkflowResultView};
use api::query::RunQueries;
use cluster_state::{HoldReason, VerdictGap, WorkResult};
use common::text::shorten;
use domain::{JobState, RefClass, RepoId, RunId, StatusResult};
use maud::{Markup, html};

use super::RepoVisit;
use crate::fragments::{pull_request_url, run_number, run_status, short_ref, short_workflow};
use crate::html::Status;
use crate::html::widgets::list_card;

/// Returns a commit's status, and says in a few words why.
pub(crate) fn summarize(queries: &RunQueries, repo: RepoId, commit: &str) -> (Status, String) {
    let verdict = queries.verdict(repo, commit);
    let mut deciding = Vec::from_iter(
        verdict.works.iter().filter(|work| work.event.checks_commit() && work.result == verdict.result),
    );
    let is_rejected = |work: &&WorkResult| work.run.is_some_and(|run| queries.is_rejected_run(run.id));
    let is_only_rejected = !deciding.is_empty() && deciding.iter().all(is_rejected);
    deciding.retain(|work| is_only_rejected || !is_rejected(work));
    let names = BTreeSet::from_iter(deciding.iter().map(|work| short_workflow(&work.name)));
    let names = shorten(&Vec::from_iter(names).join(", "), 120);
    let gap = verdict.gaps.iter().find(|gap| gap.result() == verdict.result).filter(|_| deciding.is_empty());
    let awaits_deployment =
        |work: &&WorkResult| work.run.is_some_and(|run| queries.only_awaits_deployment(run.id));
    let awaits_approval = |work: &&WorkResult| {
        let mut jobs = work.run.into_iter().flat_map(|run| queries.jobs_of(run.id));
        jobs.any(|(id, job)| {
            job.state == JobState::Held && queries.hold_reason(id) == Some(HoldReason::Approval)
        })
    };
    match (gap, verdict.result) {
        (Some(VerdictGap::NoEvent), _) => (Status::Skipped, "no checks have run".to_owned()),
        (Some(gap), result) => {
            (if result.is_red() { Status::Failed } else { Status::Waiting }, verdict.describe_gap(*gap))
        }
        (None, StatusResult::Skipped) => (Status::Skipped, "no check had to run".to_owned()),
        (None, StatusResult::Succeeded) => (Status::Succeeded, "all checks have passed".to_owned()),
        (None, StatusResult::Unserved) => {
            (Status::Partial, format!("checks have passed only in part ({names})"))
        }
        (None, StatusResult::Unfinished) if deciding.iter().all(awaits_deployment) => {
            (Status::Held, format!("nothing has failed, and a deployment waits ({names})"))
        }
        (None, StatusResult::Unfinished) if deciding.iter().any(awaits_approval) => {
            (Status::Held, format!("checks wait for approval ({names})"))
        }
        (None, StatusResult::Unfinished) => (Status::Running, format!("checks have not finished ({names})")),
        (None, StatusResult::Cancelled) => (Status::Cancelled, format!("checks were cancelled ({names})")),
        (None, StatusResult::Failed) if is_only_rejected => {
            (Status::Rejected, format!("a deployment was rejected ({names})"))
        }
        (None, StatusResult::Blocked | StatusResult::Lost | StatusResult::Failed) => {
            (Status::Failed, format!("checks have failed ({names})"))
        }
    }
}

pub(crate) fn failure_line(queries: &RunQueries, run: RunId) -> Markup {
    html! { @if let Some(line) = queries.failure_line(run) { div.error[!queries.is_rejected_run(run)] { (line) } } }
}

pub(crate) fn run_of(workflow: &WorkflowResultView) -> Option<RunId> {
    workflow.run.as_ref()?.id.parse().ok()
}

/// Renders the workflows that decide a commit's verdict with their followers, and then its others.
pub(crate) async fn cards(repo: &RepoVisit<'_>, queries: &RunQueries, verdict: &VerdictView) -> Markup {
    // A follower that builds the same commit is in both lists.
    let is_new =
        |follower: &&WorkflowResultView| verdict.workflows.iter().all(|one| run_of(one) != run_of(follower));
    let mut all = Vec::from_iter(verdict.workflows.iter().chain(verdict.followers.iter().filter(is_new)));
    all.sort_by_key(|one| (one.state != "failure", one.state != "pending", one.run.is_none()));
    let ids = Vec::from_iter(all.iter().copied().filter_map(run_of));
    let queries = &queries.runs(&repo.visit.api).find_available(&ids).await;
    let is_check = |one: &WorkflowResultView| {
        one.counts || verdict.followers.iter().any(|follower| run_of(follower) == run_of(one))
    };
    let rows = |counts: bool| html! { @for one in all.iter().filter(|one| is_check(one) == counts) { (row(repo, queries, one)) } };
    let others = rows(false);
    html! {
        div #checks {
            (list_card("Checks", "No workflow has checked this commit.", rows(true), html! {}))
            @if !others.0.is_empty() { (list_card("Other workflows of this commit", "", others, html! {})) }
        }
    }
}

fn row(repo: &RepoVisit<'_>, queries: &RunQueries, workflow: &WorkflowResultView) -> Markup {
    let run = run_of(workflow).and_then(|id| Some((id, queries.run(id)?)));
    let status = match (workflow.result.as_str(), run) {
        ("unfinished", Some((id, run))) => run_status(queries, id, run),
        ("unfinished", None) => Status::Waiting,
        ("skipped", _) => Status::Skipped,
        ("succeeded", _) => Status::Succeeded,
        ("unserved", _) => Status::Partial,
        ("cancelled", _) => Status::Cancelled,
        (_, Some((id, _))) if queries.is_rejected_run(id) => Status::Rejected,
        _ => Status::Failed,
    };
    let name = shorten(&workflow.name, 80);
    html! {
        li.row {
            (status.icon())
            div.grow {
                @if let Some((id, _)) = run { a.name href={ "/runs/" (id) } { (name) } } @else { b { (name) } }
                div.muted {
                    (status.label()) " · " (workflow.event.replace('_', " ")) " "
                    @match run.and_then(|(_, run)| run.event.pull_request()) {
                        Some(pull) => a href=(pull_request_url(repo.name.as_str(), pull.number)) { "#" (pull.number) },
                        None if RefClass::from_name(&workflow.git_ref) == RefClass::PullRequest => {},
                        None => span.tag { (shorten(short_ref(&workflow.git_ref), 40)) },
                    }
                    @if let Some((id, run)) = run { " · " (run_number(queries, id, run)) }
                    @else if workflow.run.is_some() { " · the run is no longer available" }
                    @if let Some(attempt @ 2..) = run.map(|(id, _)| queries.github_run_attempt(id)) { " · attempt " (attempt) }
                    @match workflow.skipped.as_deref() {
                        Some("paths") => " · none of its paths has changed",
                        Some("types") => " · it does not run for new commits",
                        Some(cause) => { " · " (cause) },
                        None => {},
                    }
                    @if let Some(commit) = &workflow.carried_from { ", so it keeps the result of " (repo.commit_link(commit)) }
                }
                @if let Some((id, _)) = run.filter(|_| status.is_failure() || status == Status::Rejected) { (failure_line(queries, id)) }
            }
            @if let Some((_, run)) = run {
                div.end { (repo.visit.time(run.created_at.0)) br; (repo.visit.elapsed(run.created_at, run.finished_at)) }
            }
        }
    }
}
