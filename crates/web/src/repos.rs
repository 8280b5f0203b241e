//! The repository list, and the page of a repository with its workflows, environments, caches and settings.

use std::collections::BTreeMap;

use api::Problem;
use api::dto::{CacheView, EnvironmentView, RepoView, SecretNames, VariableView, WorkflowView};
use api::operations::caches::ListCaches;
use api::operations::environments::ListEnvironments;
use api::operations::repos::ListWorkflows;
use api::operations::run_list::ListRuns;
use api::operations::secrets::ListSecrets;
use api::operations::variables::ListVariables;
use api::page::Page as List;
use common::size;
use domain::{RepoName, Right};
use maud::{Markup, html};

use crate::fragments::{run_list, run_status, run_title, short_ref};
use crate::html::widgets::{card, empty, fact, table, table_card, tags};
use crate::html::{Page, Section};
use crate::runs;
use crate::visit::{Visit, url};

pub(super) async fn list(visit: &Visit) -> Result<Page, Problem> {
    let queries = visit.queries();
    let newest = queries
        .scan(|queries| {
            let mut newest = BTreeMap::new();
            newest.extend(queries.runs().filter_map(|(id, run)| Some((run.repo?, *id))));
            newest
        })
        .await?;
    let rows = html! {
        @for (name, repo) in queries.repo_names() {
            tr {
                td { a.name href={ "/repos/" (name) } { (name) } }
                @if let Some((id, run)) = newest.get(repo).and_then(|id| Some((*id, queries.run(*id)?))) {
                    td { (run_status(&queries, id, run).icon()) " " a href={ "/runs/" (id) } { (run_title(run)) } }
                    td { (visit.time(run.created_at.0)) }
                } @else { td.muted colspan="2" { "No runs yet" } }
            }
        }
    };
    let if_empty = "No repositories yet. Add one with “troupe repo add”.";
    let body = html! {
        div.heading { h1 { "Repositories" } }
        div.card { (table("Repositories", &["Name", "Last run", "Started"], if_empty, rows)) }
    };
    Ok(Page::new(Section::Repos, "Repositories", body).live())
}

pub(super) async fn page(visit: &Visit, name: &RepoName) -> Result<Page, Problem> {
    let (view, repo) = (visit.queries().repo_view(name)?, || name.to_string());
    let (runs, _) =
        runs::find(visit, ListRuns { repo: Some(repo()), limit: Some(5), ..ListRuns::default() }).await?;
    let all = visit.get(ListWorkflows { repo: repo() }).await?;
    let environments = environments(&visit.get(ListEnvironments { repo: repo() }).await?);
    let variables = variables(&visit.get(ListVariables { repo: repo(), environment: None }).await?);
    let caches = caches(
        visit,
        &visit.get(ListCaches { repo: repo(), limit: Some(50), ..ListCaches::default() }).await?,
    );
    let secrets = ListSecrets { repo: repo(), environment: None };
    let secrets = if visit.has_right(Right::Admin) { Some(visit.get(secrets).await?) } else { None };
    let body = html! {
        div.heading {
            h1 { (name) }
            div.actions {
                a.button href=(url("/runs", [("repo", name.as_str())])) { "All runs" }
                @if visit.has_right(Right::Admin) { a.button href={ "/settings/" (name) } { "Settings" } }
            }
        }
        (card("Workflows", workflows(visit, name.as_str(), &all.items)))
        (card("Recent runs", run_list(visit, &visit.queries(), &runs, "No runs yet.")))
        div.columns { (environments) (variables) }
        (caches)
        (card("Registration", registration(&view, secrets)))
    };
    Ok(Page::new(Section::Repos, name.as_str(), body).live())
}

fn workflows(visit: &Visit, repo: &str, all: &[WorkflowView]) -> Markup {
    if all.is_empty() {
        return empty("Workflows appear here after the next push to the default branch.");
    }
    html! {
        ul.rows {
            @for workflow in all {
                @let this = ("workflow", workflow.path.as_str());
                @let badge = url(&format!("/badges/{repo}.svg"), [this]);
                li.row {
                    div.grow {
                        a.name href=(url("/runs", [("repo", repo), this])) { (workflow.name) }
                        div.muted { (workflow.path) " " (tags(workflow.events.iter().map(String::as_str))) }
                        @for schedule in &workflow.schedules {
                            div.muted {
                                "Schedule " code { (schedule.cron) } " " (schedule.zone)
                                @if let Some(at) = schedule.next_at { ", next run " (visit.time(at)) }
                            }
                        }
                    }
                    div.actions {
                        a.button href=(badge) { "Badge" }
                        @if workflow.dispatch && visit.has_right(Right::Submit) {
                            a.button href=(url(&format!("/dispatch/{repo}"), [this])) { "Run workflow" }
                        }
                    }
                }
            }
        }
    }
}

fn yes_or_no(value: bool) -> &'static str {
    if value { "Yes" } else { "No" }
}

fn environments(all: &List<EnvironmentView>) -> Markup {
    let rows = html! {
        @for one in &all.items {
            tr {
                td { (one.name) }
                td { @if one.refs.is_empty() { "Any" } (tags(one.refs.iter().map(String::as_str))) }
                td { (one.describe_approval()) }
                td { @if one.wait_seconds == 0 { "None" } @else { (common::duration::format(u64::from(one.wait_seconds) * 1000)) } }
            }
        }
    };
    table_card("Environments", &["Name", "Refs", "Approval", "Wait"], "None.", rows)
}

fn variables(all: &List<VariableView>) -> Markup {
    let rows = html! {
        @for one in &all.items { tr { td { (one.name) } td { code { (common::text::shorten(&one.value, 200)) } } } }
    };
    table_card("Variables", &["Name", "Value"], "None.", rows)
}

fn caches(visit: &Visit, all: &List<CacheView>) -> Markup {
    let rows = html! {
        @for cache in &all.items {
            tr {
                td { code { (cache.key) } } td { (short_ref(&cache.scope)) }
                td { (size::format(cache.size)) } td { (visit.time(cache.used_at)) }
            }
        }
        @if all.next.is_some() { tr { td.muted colspan="4" { code { "troupe cache list" } " shows the rest." } } }
    };
    table_card("Caches", &["Key", "Branch", "Size", "Last used"], "None.", rows)
}

fn registration(repo: &RepoView, secrets: Option<SecretNames>) -> Markup {
    let list =
        |all: &[String]| html! { @if all.is_empty() { "None" } (tags(all.iter().map(String::as_str))) };
    html! {
        dl.facts {
            (fact("Clone URL", html! { code { (repo.clone_url) } }))
            (fact("Webhook path", html! { code { "/v1/hooks/" (repo.name) } }))
            (fact("Commit statuses", repo.statuses.as_ref().map_or("Not sent", |to| &to.forge)))
            (fact("Forks need approval", yes_or_no(repo.approve_forks)))
            (fact("Jobs get Docker", yes_or_no(repo.docker)))
            (fact("Protected refs", html! { "Default branch " (tags(repo.protected_refs.iter().map(String::as_str))) }))
            (fact("Private submodules", repo.submodules.as_deref().map_or_else(|| html! { "Any" }, list)))
            (fact("Shares its actions with", match (&repo.shares_actions_with, repo.shares_actions) {
                (_, false) => html! { "Nobody" },
                (None, true) => html! { "All repositories" },
                (Some(users), true) => list(users),
            }))
            (fact("Separate volumes", yes_or_no(repo.separate_volumes)))
            (fact("Public badges", yes_or_no(repo.public_badges)))
            (fact("Labels", list(&repo.labels)))
            @if let Some(secrets) = secrets { (fact("Secrets", list(&secrets.names))) }
        }
        p.more { "An administrator of the cluster changes these with " code { "troupe repo add" } "." }
    }
}
