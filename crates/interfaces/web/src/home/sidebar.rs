//! The visitor's repositories, with links to what people do there every day.

use api::query::{RedWorkflow, RunQueries};
use common::text::shorten;
use domain::{RepoId, Right, Subject};
use maud::{Markup, html};

use crate::fragments::{short_ref, short_workflow};
use crate::html::widgets::card;
use crate::repos::default_branch::colour;
use crate::visit::url;
use crate::{admin, deployments, enable};

const MAX_REPOS: usize = 12;
/// The repository's page has the others.
const MAX_DISPATCHES: usize = 3;

/// Shows the repositories whose default branches have moved last.
pub(super) fn render(queries: &RunQueries, repos: &[RepoId], red: &[RedWorkflow]) -> Markup {
    let last_push = |repo| Some(queries.ref_head(repo, &queries.triggers(repo)?.git_ref)?.changed_at);
    let mut shown =
        Vec::from_iter(repos.iter().filter_map(|id| Some((*id, queries.repo(*id)?.name.as_str()))));
    shown.sort_by_cached_key(|(id, _)| std::cmp::Reverse(last_push(*id)));
    shown.truncate(MAX_REPOS);
    shown.sort_by_key(|(_, name)| *name);
    let rows = html! {
        ul.rows { @for (id, name) in &shown { (row(queries, *id, name, red.iter().any(|one| one.series.repo == *id))) } }
        @if repos.len() > MAX_REPOS { p.more { a href="/repos" { "All repositories" } } }
    };
    html! {
        @if !shown.is_empty() { div #repos { (card("Your repositories", rows)) } }
        @if queries.has_right(Right::Admin, Subject::Cluster) {
            div #administration {
                (card("Administration", html! {
                    div.padded.shortcuts {
                        (admin::links())
                        a href="/log-search" { "Search logs" }
                        @if enable::is_possible(queries) { a href="/enable" { "Enable repositories" } }
                    }
                }))
            }
        }
    }
}

fn row(queries: &RunQueries, id: RepoId, name: &str, is_red: bool) -> Markup {
    let (status, words) = colour(queries, id, is_red);
    let triggers = queries.triggers(id);
    let dispatches = triggers
        .into_iter()
        .flat_map(|triggers| triggers.workflows.iter())
        .filter(|one| one.has_dispatch() && !queries.disabled_workflows(id).any(|path| *path == *one.path));
    html! {
        li.row {
            (status.icon())
            div.grow {
                a.name href={ "/repos/" (name) } { (shorten(name, 40)) } " "
                span.muted { (shorten(triggers.map_or("", |triggers| short_ref(&triggers.git_ref)), 40)) " " (words) }
                div.shortcuts {
                    a href={ "/pulls/" (name) } { "Pull requests" }
                    @if queries.environments(id).next().is_some() { a href=(deployments::url_of(name, "")) { "Deployments" } }
                    @if queries.has_right(Right::Admin, Subject::Repo(id)) { a href={ "/settings/" (name) } { "Settings" } }
                    @for workflow in dispatches.take(MAX_DISPATCHES) {
                        a href=(url(&format!("/dispatch/{name}"), [("workflow", &*workflow.path)])) { "Run " (shorten(short_workflow(&workflow.name), 30)) "…" }
                    }
                }
            }
        }
    }
}
