//! The pages of a commit and of a pull request, each with all its checks.

use std::collections::BTreeSet;

use api::Problem;
use api::dto::{VerdictView, WorkflowResultView};
use api::query::RunQueries;
use common::text::shorten;
use domain::{EventKind, Right, Run};
use futures::FutureExt as _;
use futures::future::join_all;
use maud::{Markup, html};

use super::{RepoVisit, checks, refs};
use crate::fragments::{short_commit, short_ref};
use crate::html::text::capitalized;
use crate::html::widgets::{answer, list_card};
use crate::html::{Page, Section, Status};
use crate::reply::no_page;
use crate::run::{self, source::SourceLinks};
use crate::visit::{Visit, parse};

/// Telling whose a failure is reads logs, so a page does it only for this many runs.
const MAX_EXPLAINED_RUNS: usize = 3;
const MAX_ENVIRONMENTS: usize = 8;

/// `path` is the repository's name and the commit, which may be abbreviated.
pub(crate) async fn page(visit: &Visit, path: &str) -> Result<Page, Problem> {
    let (name, commit) = path.rsplit_once('/').ok_or_else(no_page)?;
    let repo = &RepoVisit::open(visit, name).await?;
    let commit = &visit.runs().resolve_commit(repo.id, commit).await?;
    let (verdict, queries) = &visit.runs().verdict_view(repo.id, commit.clone()).await?;
    let environments = environments_with(repo, queries, commit).await?;
    let run = titled_run(repo, queries, commit, None);
    let label = format!("Commit {}", short_commit(commit));
    let results = results(repo, queries, verdict).await;
    let body = html! {
        p.crumbs.muted { a href={ "/repos/" (name) } { (name) } " / " (label) }
        h1 { (title_or(run, &label)) }
        p.byline.muted {
            @if let Some(run) = run {
                span { (crate::fragments::cause(queries, run)) ", " (visit.time(run.created_at.0)) }
                @if let Some(links) = SourceLinks::from_state(queries, run).filter(|_| run.event.commit == *commit) { a href=(links.commit) { "Open in the forge" } }
            }
            a href=(repo.runs_url(&[("search", commit)])) { "All runs" }
            @for one in &environments {
                a.name href=(crate::deployments::url_of(name, one)) { (Status::Succeeded.pill_with(&format!("Now in {}", shorten(one, 30)))) }
            }
        }
        (results)
    };
    Ok(Page::new(Section::Repos, format!("{label} · {name}"), body).live())
}

/// Returns the environments whose current deployment is of this commit.
async fn environments_with(
    repo: &RepoVisit<'_>,
    queries: &RunQueries,
    commit: &str,
) -> Result<Vec<String>, Problem> {
    let mut names = BTreeSet::new();
    for (run, _) in queries.runs_of_commit(repo.id, commit).filter(|_| repo.has_right(Right::Read)) {
        names.extend(queries.jobs_of(run).filter_map(|(_, job)| job.environment.as_deref()));
    }
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let names = Vec::from_iter(names.into_iter().take(MAX_ENVIRONMENTS));
    let current = repo.visit.runs().current_deployments(repo.id, &names).await?;
    Ok(current.into_iter().filter(|one| one.deployed_commit() == commit).map(|one| one.environment).collect())
}

/// `path` is the repository's name and the number.
pub(crate) async fn pull_request(visit: &Visit, path: &str) -> Result<Page, Problem> {
    let (name, number) = path.rsplit_once('/').ok_or_else(no_page)?;
    let repo = &RepoVisit::open(visit, name).await?;
    let number: u64 = parse("pull request", number)?;
    let history = visit.runs().pull_request(repo.id, number).await?;
    let head = &history.head;
    let (verdict, queries) = &visit.runs().verdict_view(repo.id, head.commit.clone()).await?;
    let run = history.newest_run.and_then(|id| history.queries.run(id));
    let label = format!("Pull request {number}");
    let all_runs = repo.runs_url(&[("search", &format!("PR {number}"))]);
    let results = results(repo, queries, verdict).await;
    let commits = Vec::from_iter(history.earlier.iter().map(|one| one.commit.as_str()));
    let of_earlier = visit.runs().for_commits(repo.id, &commits).await;
    let earlier = html! { @for one in &history.earlier { (refs::row(repo, &of_earlier, one, html! {})) } };
    let body = html! {
        p.crumbs.muted { a href={ "/repos/" (name) } { (name) } " / " a href={ "/pulls/" (name) } { "Pull requests" } " / " (number) }
        h1 { (title_or(run.or_else(|| titled_run(repo, queries, &head.commit, None)), &label)) }
        p.byline.muted {
            @if head.is_open == Some(false) { (Status::Cancelled.pill_with("Closed or merged")) }
            @if let Some((run, pull)) = run.and_then(|run| Some((run, run.event.pull_request()?))) {
                span { span.tag { (shorten(&pull.branch, 60)) } " into " span.tag { (shorten(short_ref(&run.event.base_ref), 60)) } }
            }
            span { (repo.commit_link(&head.commit)) @if !head.pusher.is_empty() { " by " (shorten(&head.pusher, 40)) } ", " (visit.time(head.changed_at.0)) }
            @if let Some(links) = run.and_then(|run| SourceLinks::from_state(queries, run)) { a href={ (links.pull_requests) (number) } { "Open in the forge" } }
            a href=(all_runs) { "All runs" }
        }
        (results)
        @if !history.earlier.is_empty() {
            (list_card("Earlier commits", "", earlier, html! { @if history.is_cut { a href=(all_runs) { "Show older runs" } } }))
        }
    };
    Ok(Page::new(Section::Repos, format!("{label} · {name}"), body).live())
}

/// Returns a run that has the title of the pull request, or else one that has the commit's message.
pub(super) fn titled_run<'a>(
    repo: &RepoVisit<'_>,
    queries: &'a RunQueries,
    commit: &'a str,
    pull_request: Option<u64>,
) -> Option<&'a Run> {
    let runs = queries
        .runs_of_commit(repo.id, commit)
        .map(|(_, run)| run)
        .filter(|run| run.event.kind.checks_commit());
    runs.min_by_key(|run| {
        (run.event.pull_request().map(|pull| pull.number) != pull_request, run.event.kind != EventKind::Push)
    })
}

pub(super) fn title_or(run: Option<&Run>, fallback: &str) -> String {
    shorten(run.map(|run| run.event.title.trim()).filter(|title| !title.is_empty()).unwrap_or(fallback), 120)
}

async fn results(repo: &RepoVisit<'_>, queries: &RunQueries, verdict: &VerdictView) -> Markup {
    let (status, words) = checks::summarize(queries, repo.id, &verdict.commit);
    let failed = Vec::from_iter(verdict.workflows.iter().filter(|one| one.counts && one.state == "failure"));
    let explained = failed.iter().take(MAX_EXPLAINED_RUNS).filter(|one| one.carried_from.is_none());
    let explained = Vec::from_iter(explained.filter_map(|one| checks::run_of(one)));
    let compared = &queries.runs(&repo.visit.api).for_comparisons(&explained).await;
    let mut reads = Vec::new();
    for workflow in failed.iter().take(MAX_EXPLAINED_RUNS) {
        reads.push(whose_failure(repo, compared, workflow).boxed());
    }
    let origins = Vec::from_iter(join_all(reads).await.into_iter().flatten());
    let followers = Vec::from_iter(verdict.followers.iter().filter(|one| one.state != "success"));
    let status = if status == Status::Succeeded && !followers.is_empty() { Status::Partial } else { status };
    let details = html! {
        @for one in followers {
            p { b { (shorten(&one.name, 60)) } " follows the checks, and has " @if one.open { "not finished." } @else { "not passed." } }
        }
        @for origin in &origins { (origin) }
        @if !origins.is_empty() && origins.len() < failed.len() { p { "Other workflows have not passed either. They are listed below." } }
        @for gap in verdict.gaps.iter().filter(|gap| gap.message != words) { p { (capitalized(&gap.message)) "." } }
    };
    let cards = checks::cards(repo, queries, verdict).await;
    html! { (answer(status, &capitalized(&words), details)) (cards) }
}

async fn whose_failure(
    repo: &RepoVisit<'_>,
    queries: &RunQueries,
    workflow: &WorkflowResultView,
) -> Option<Markup> {
    let id = checks::run_of(workflow).filter(|_| workflow.carried_from.is_none())?;
    let whose = run::whose_failure(repo.visit, queries, id).await?;
    Some(html! { p { a href={ "/runs/" (id) } { (shorten(&workflow.name, 60)) } " · " (whose) } })
}
