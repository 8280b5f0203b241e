//! The history of a repository's deployments.

use api::Problem;
use api::dto::DeploymentView;
use api::operations::deployments::ListDeployments;
use common::text::shorten;
use maud::{Markup, html};

use crate::forms::paging;
use crate::fragments::{job_status, short_commit, short_ref};
use crate::html::widgets::{empty, list_card};
use crate::html::{Page, Section, Status};
use crate::visit::{Visit, non_empty, url};

const ROWS_ON_REPO_PAGE: usize = 5;

pub(super) fn url_of(repo: &str, environment: &str) -> String {
    url(&format!("/deployments/{repo}"), [("environment", environment)])
}

pub(super) async fn page(visit: &Visit, repo: &str) -> Result<Page, Problem> {
    let environment = visit.query("environment");
    let request = ListDeployments {
        repo: repo.to_owned(),
        limit: Some(50),
        cursor: non_empty(visit.query("cursor")),
        environment: non_empty(environment),
    };
    let found = visit.get(request).await?;
    let title = if environment.is_empty() {
        "Deployments".to_owned()
    } else {
        format!("Deployments to {environment}")
    };
    let body = html! {
        p.crumbs.muted { a href={ "/repos/" (repo) } { (repo) } }
        div.heading {
            h1 { (title) }
            @if !environment.is_empty() { div.actions { a.button href=(url_of(repo, "")) { "All environments" } } }
        }
        div.card {
            @if found.items.is_empty() { (empty("Nothing has been deployed here yet.")) }
            @else { ul.rows { (rows(visit, repo, &found.items).await) } }
        }
        (paging(visit, &url_of(repo, ""), &[("environment", environment)], found.next.as_deref()))
    };
    Ok(Page::new(Section::Repos, title, body).live())
}

/// Renders the last deployments for a repository's page. Empty if there are none.
pub(super) async fn recent(visit: &Visit, repo: &str) -> Result<Markup, Problem> {
    let request = ListDeployments {
        repo: repo.to_owned(),
        limit: Some(ROWS_ON_REPO_PAGE),
        ..ListDeployments::default()
    };
    let rows = rows(visit, repo, &visit.get(request).await?.items).await;
    let all = html! { a.button href=(url_of(repo, "")) { "All deployments" } };
    Ok(if rows.0.is_empty() { rows } else { list_card("Recent deployments", "", rows, all) })
}

async fn rows(visit: &Visit, repo: &str, all: &[DeploymentView]) -> Markup {
    let runs = Vec::from_iter(all.iter().filter_map(|one| Some(one.job.parse::<domain::JobId>().ok()?.run)));
    let queries = &visit.runs().find_available(&runs).await;
    let status = |one: &DeploymentView| {
        let id = one.job.parse().ok()?;
        Some(job_status(queries, id, queries.job(id)?))
    };
    html! {
        @for one in all {
            li.row {
                (status(one).unwrap_or(Status::Waiting).icon())
                div.grow {
                    a.name href={ "/jobs/" (one.job) } { (shorten(if one.title.is_empty() { &one.name } else { &one.title }, 120)) }
                    @if one.is_current { " " (Status::Succeeded.pill_with("Current")) }
                    div.muted {
                        a href=(url_of(repo, &one.environment)) { (shorten(&one.environment, 60)) }
                        " · #" (one.run_number) " · " code { (short_commit(&one.commit)) } " "
                        span.tag { (shorten(short_ref(&one.git_ref), 40)) }
                        @if !one.sender.is_empty() { " · by " (one.sender) }
                        @if let Some(name) = &one.approved_by { " · approved by " (name) }
                    }
                }
                div.end { @if let Some(at) = one.finished_at { (visit.time(at)) } @else { (one.status) } }
            }
        }
    }
}
