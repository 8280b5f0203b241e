//! Lists the repositories of the connected forges, and enables one with a click.

use api::dto::ForgeRepoView;
use api::operations::forge_repos::{EnableRepo, ListForgeRepos};
use api::query::Queries;
use api::{Answer, Problem};
use domain::{Right, Subject};
use futures::future::join_all;
use maud::{Markup, html};

use crate::forms::{filter, warn_or_redirect};
use crate::html::widgets::{card, empty};
use crate::html::{Page, Section, Status};
use crate::visit::{Form, Visit};

const TITLE: &str = "Enable repositories";
const MAX_ROWS: usize = 200;

pub(super) fn is_possible(queries: &Queries) -> bool {
    queries.has_right(Right::Admin, Subject::Own) && !queries.own_forges().is_empty()
}

pub(super) fn button() -> Markup {
    html! { a.button.primary href="/enable" { (TITLE) } }
}

/// Renders the first step for somebody who has no repository yet.
pub(super) fn hint(queries: &Queries) -> Markup {
    let has_repo = queries.repo_names().any(|(_, id)| queries.has_right(Right::Read, Subject::Repo(*id)));
    html! {
        @if !has_repo && is_possible(queries) {
            p.notice.running { "You have no repositories here yet." (button()) }
        } @else if !has_repo && queries.has_right(Right::Admin, Subject::Cluster) {
            p.notice.running { "There are no repositories yet." a.button href="/connections" { "Connect a forge" } }
        }
    }
}

/// The page is not live, because each request for it asks the forges.
pub(super) async fn page(visit: &Visit, refusal: Option<Markup>) -> Page {
    let queries = visit.queries();
    let forges = join_all(queries.own_forges().into_iter().map(|name| forge(visit, name))).await;
    let body = html! {
        div.heading { h1 { (TITLE) } @if !forges.is_empty() { div.actions { a.button href="/migrate" { "Move from GitHub Actions" } } } }
        (refusal.unwrap_or_default())
        @if forges.is_empty() {
            div.card { (empty("Sign in with a connected forge to enable its repositories.")) }
        } @else {
            form.filters role="search" { (filter(visit, "filter", "Name")) button { "Filter" } }
        }
        @for forge in forges { (forge) }
    };
    Page::new(Section::Repos, TITLE, body)
}

async fn forge(visit: &Visit, connection: &str) -> Markup {
    let body = match visit.get(ListForgeRepos { connection: connection.to_owned() }).await {
        Ok(all) => list(visit, connection, &all.items),
        Err(problem) => html! {
            div.row role="alert" {
                (Status::Failed.icon())
                div.grow { strong { "Cannot list the repositories" } div { (problem.detail) } }
                a.button href="/enable" { "Try again" }
            }
        },
    };
    card(connection, body)
}

fn list(visit: &Visit, connection: &str, all: &[ForgeRepoView]) -> Markup {
    if all.is_empty() {
        return empty(
            "No repository was found. You can enable those that you administer in the organisations of this connection.",
        );
    }
    let words = visit.query("filter").to_lowercase();
    let matching: Vec<_> = all.iter().filter(|repo| repo.name.to_lowercase().contains(&words)).collect();
    if matching.is_empty() {
        return empty("No repository matches the filter.");
    }
    html! {
        form method="post" {
            (visit.hidden_fields())
            input type="hidden" name="connection" value=(connection);
            ul.rows {
                @for repo in matching.iter().take(MAX_ROWS) {
                    li.row {
                        @if repo.enabled {
                            div.grow { a.name href={ "/repos/" (repo.name) } { (repo.name) } }
                            (Status::Succeeded.pill_with("Enabled"))
                        } @else {
                            div.grow { strong { (repo.name) } }
                            button name="repo" value=(repo.name) aria-label={ "Enable " (repo.name) } { "Enable" }
                        }
                    }
                }
            }
        }
        @if matching.len() > MAX_ROWS { p.more { "and " (matching.len() - MAX_ROWS) " more; filter by name to find them" } }
    }
}

pub(super) async fn submit(visit: &Visit, form: &Form) -> Answer {
    let connection = form.get("connection");
    let repo = form.get("repo");
    if connection.is_empty() || repo.is_empty() {
        return Err(Problem::invalid("repo", "choose a repository of a connection"));
    }
    match visit.post(EnableRepo { connection: connection.to_owned(), repo: repo.to_owned() }, form, &()).await
    {
        Ok(enabled) => {
            let title = format!("{} is enabled", enabled.name);
            let next = format!("/repos/{}", enabled.name);
            Ok(warn_or_redirect(visit, Section::Repos, &title, &enabled.warnings, &next))
        }
        Err(problem) => {
            let refusal =
                html! { p.notice.failed role="alert" { "Cannot enable " (repo) ": " (problem.detail) } };
            Ok(visit.show_refusal(&page(visit, Some(refusal)).await, &problem))
        }
    }
}
