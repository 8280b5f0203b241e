//! The home page. It begins with what concerns the visitor, and shows the cluster to those who care for it.

use api::Problem;
use api::query::{RedWorkflow, RunQueries, RunSearch};
use common::text::shorten;
use domain::{JobId, RepoId, Right, RunId, Subject};
use maud::{Markup, html};

use crate::fragments::{cause, job_name, run_label, run_list, run_title, short_commit, short_ref};
use crate::html::widgets::{card, omitted_count};
use crate::html::{Account, Page, Section, Status};
use crate::repos::default_branch::colour;
use crate::visit::{Visit, url};
use crate::{contacts, enable, overview};

const MAX_ROWS: usize = 8;
const MAX_OWN_RUNS: usize = 14;
const MAX_REPOS: usize = 12;

pub(super) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let queries = visit.runs().for_reviews(None).await;
    let mut own = visit.runs().own_runs(MAX_OWN_RUNS).await?;
    let is_own = |repo: &RepoId| {
        queries.has_right(Right::Submit, Subject::Repo(*repo)) && queries.inactivity(*repo).is_none()
    };
    let repos = Vec::from_iter(queries.repo_names().map(|(_, id)| *id).filter(is_own));
    let (red, failed_runs) = visit.runs().red_default_branches(&repos).await?;
    // The reviews come first, because anybody can cause runs of forks.
    let reviews = queries.jobs_to_review().map(|job| (job.run, Some(job)));
    let waiting = Vec::from_iter(reviews.chain(queries.runs_to_approve().map(|run| (run, None))));
    let mut shown = Vec::from_iter(waiting.iter().take(MAX_ROWS).map(|(run, _)| *run));
    shown.extend(red.iter().take(MAX_ROWS).map(|one| one.verdict.run));
    let has_pushed = !own.ids.is_empty();
    own.ids.retain(|id| !shown.contains(id));
    shown.extend(&own.ids);
    let shows_cluster = visit.viewer().account().is_some_and(Account::cares_for_nodes);
    let summary =
        if shows_cluster { overview::cards(visit, &shown).await? } else { recent_runs(visit, &shown).await };
    let body = html! {
        div.heading { h1 { "Overview" } }
        div #notices { (enable::hint(&queries)) (contacts::failing_repos(visit, &queries, MAX_ROWS)) }
        div #first-steps { (crate::admin::checklist::card(visit)) }
        div #repos { (repo_links(&failed_runs, &repos, &red)) }
        div #approvals { (approvals(visit, &queries, &waiting)) }
        div #red {
            @if !red.is_empty() {
                (card("Failing on a default branch", html! {
                    ul.rows { @for one in red.iter().take(MAX_ROWS) { (red_workflow(visit, &failed_runs, one)) } }
                    (omitted_count(red.len(), MAX_ROWS))
                }))
            }
        }
        div #own {
            @if !own.ids.is_empty() || queries.is_person() && !has_pushed {
                (card("Your pull requests and pushes", html! {
                    (run_list(visit, &own.queries, &own.ids, "Your next push appears here."))
                    @if has_pushed { p.more { a href=(url("/runs", queries.viewer_name().map(|name| ("sender", name)))) { "All your runs" } } }
                }))
            }
        }
        (summary)
    };
    Ok(Page::new(Section::Overview, "Overview", body).live())
}

/// Links to the repositories whose default branches have moved last, each with the state of that branch.
fn repo_links(queries: &RunQueries, repos: &[RepoId], red: &[RedWorkflow]) -> Markup {
    let last_push = |repo| Some(queries.ref_head(repo, &queries.triggers(repo)?.git_ref)?.changed_at);
    let mut shown = Vec::from_iter(repos.iter().filter_map(|id| Some((*id, &queries.repo(*id)?.name))));
    shown.sort_by_cached_key(|(id, _)| std::cmp::Reverse(last_push(*id)));
    shown.truncate(MAX_REPOS);
    shown.sort_by_key(|(_, name)| name.as_str());
    html! {
        @if !shown.is_empty() {
            nav.actions.repo-links aria-label="Your repositories" {
                @for (id, name) in shown {
                    @let (status, words) = colour(queries, id, red.iter().any(|one| one.series.repo == id));
                    a.button href={ "/repos/" (name) } title={ "The default branch " (words) } { (status.icon()) " " (shorten(name.as_str(), 40)) }
                }
                @if repos.len() > MAX_REPOS { a href="/repos" { "All repositories" } }
            }
        }
    }
}

fn red_workflow(visit: &Visit, queries: &RunQueries, red: &RedWorkflow) -> Markup {
    let RedWorkflow { series, verdict } = red;
    let repo = queries.repo(series.repo).map_or("", |repo| repo.name.as_str());
    let run = queries.run(verdict.run);
    let since = verdict.red_since().filter(|first| **first != *verdict.commit);
    html! {
        li.row {
            (Status::Failed.icon())
            div.grow {
                a.name href=(if run.is_some() { format!("/runs/{}", verdict.run) } else { format!("/repos/{repo}") }) {
                    (repo) ": " (shorten(&verdict.workflow, 60)) " is red on " (shorten(short_ref(&series.git_ref), 40))
                }
                div.muted {
                    (repo) "#" (verdict.number) " · "
                    @if let Some(run) = run { (cause(queries, run)) } @else { "the run is no longer available" }
                    " · " code { (short_commit(&verdict.commit)) }
                    @if let Some(first) = since { " · " a href={ "/commit/" (repo) "/" (first) } { "failing since " code { (short_commit(first)) } } }
                }
                (crate::repos::checks::failure_line(queries, verdict.run))
            }
            div.end { (visit.time(verdict.at.0)) }
        }
    }
}

async fn recent_runs(visit: &Visit, shown: &[RunId]) -> Markup {
    let mut recent = visit.runs().search_available(&[RunSearch::newest(None, MAX_ROWS + shown.len())]).await;
    recent.ids.retain(|id| !shown.contains(id));
    recent.ids.truncate(MAX_ROWS);
    html! { @if !recent.ids.is_empty() { (card("Recent runs", run_list(visit, &recent.queries, &recent.ids, ""))) } }
}

fn approvals(visit: &Visit, queries: &RunQueries, all: &[(RunId, Option<JobId>)]) -> Markup {
    let rows = html! {
        ul.rows { @for (run, job) in all.iter().take(MAX_ROWS) { (approval(visit, queries, *run, *job).unwrap_or_default()) } }
        (omitted_count(all.len(), MAX_ROWS))
    };
    html! { @if !all.is_empty() { (card("Waiting for your approval", rows)) } }
}

fn approval(visit: &Visit, queries: &RunQueries, id: RunId, job: Option<JobId>) -> Option<Markup> {
    let run = queries.run(id)?;
    let what = match job.and_then(|job| queries.job(job)) {
        Some(job) => match job.environment.as_deref() {
            Some(environment) if job_name(job).to_lowercase().contains(&environment.to_lowercase()) => {
                format!("deploy to {environment}")
            }
            Some(environment) => format!("{} to {environment}", job_name(job)),
            None => job_name(job).to_owned(),
        },
        None => run.name.to_string(),
    };
    let label = run_label(queries, run);
    Some(html! {
        li.row {
            (Status::Held.icon())
            div.grow {
                a.name href={ "/runs/" (id) } { (run_title(run)) }
                div.muted {
                    (label) " · " b { (shorten(&what, 100)) } " · " (cause(queries, run))
                    @if let Some(pull) = run.event.pull_request() { " · PR " (pull.number) }
                    @if let Some(tag) = run.event.git_ref.strip_prefix("refs/tags/") { " · tag " (shorten(tag, 100)) }
                    " · " code { (short_commit(&run.event.commit)) } " · " (visit.time(run.created_at.0))
                }
            }
            a.button href=(job.map_or_else(|| format!("/runs/{id}"), |job| format!("/jobs/{job}/approve"))) aria-label={ "Review " (label) } { "Review" }
        }
    })
}
