//! All repositories, and one with its workflows, schedules, environments, caches and settings.

use std::collections::BTreeMap;

use domain::{ClusterState, Repo, RepoId, RepoName, Right};
use maud::{Markup, html};
use pages::text::bytes;
use pages::widgets::{card, empty, fact, table, table_card, tags};
use pages::{Page, Section};

use super::parts::{run_list, run_status, run_title, short_ref};
use super::runs;
use super::visit::{Visit, encode, url};
use crate::api::dto::{CacheView, EnvironmentView, RepoView, SecretNames, VariableView, WorkflowView};
use crate::api::page::Page as List;
use crate::api::{Problem, scan};

pub(super) fn find<'a>(state: &'a ClusterState, name: &RepoName) -> Result<(RepoId, &'a Repo), Problem> {
    state.find_repo(name).ok_or_else(|| Problem::not_found("repository", name))
}

pub(super) async fn list(visit: &Visit) -> Result<Page, Problem> {
    let state = visit.state();
    let newest = scan(&state, |state| {
        let mut newest = BTreeMap::new();
        newest.extend(state.runs.iter().filter_map(|(id, run)| Some((run.repo?, *id))));
        newest
    })
    .await?;
    let rows = html! {
        @for (name, repo) in state.repo_names.iter() {
            tr {
                td { a.name href={ "/repos/" (name) } { (name) } }
                @if let Some((id, run)) = newest.get(repo).and_then(|id| Some((*id, state.runs.get(id)?))) {
                    td { (run_status(&state, id, run).icon()) " " a href={ "/runs/" (id) } { (run_title(run)) } }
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
    let repo = find(&visit.state(), name).map(|(id, repo)| RepoView::of(id, repo))?;
    let part = |part: &str| format!("/repos/{}/{part}", encode(name.as_str()));
    let (runs, _) = runs::find(visit, &[("repo", name.as_str()), ("limit", "5")]).await?;
    let all: List<WorkflowView> = visit.get(&part("workflows")).await?;
    let environments = environments(&visit.get(&part("environments")).await?);
    let variables = variables(&visit.get(&part("variables")).await?);
    let caches = caches(visit, &visit.get(&part("caches?limit=50")).await?);
    let secrets = if visit.may(Right::Admin) { Some(visit.get(&part("secrets")).await?) } else { None };
    let body = html! {
        div.heading { h1 { (name) } div.actions { a.button href=(url("/runs", [("repo", name.as_str())])) { "All runs" } } }
        (card("Workflows", workflows(visit, name.as_str(), &all.items)))
        (card("Recent runs", run_list(visit, &visit.state(), &runs, "No runs yet.")))
        div.columns { (environments) (variables) }
        (caches)
        (card("Settings", settings(&repo, secrets)))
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
                        @if workflow.dispatch && visit.may(Right::Submit) {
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
                td { (one.approval_in_words()) }
                td { @if one.wait_seconds == 0 { "None" } @else { (pages::text::duration(u64::from(one.wait_seconds) * 1000)) } }
            }
        }
    };
    table_card("Environments", &["Name", "Refs", "Approval", "Wait"], "None.", rows)
}

fn variables(all: &List<VariableView>) -> Markup {
    let rows = html! {
        @for one in &all.items { tr { td { (one.name) } td { code { (pages::text::shorten(&one.value, 200)) } } } }
    };
    table_card("Variables", &["Name", "Value"], "None.", rows)
}

fn caches(visit: &Visit, all: &List<CacheView>) -> Markup {
    let rows = html! {
        @for cache in &all.items {
            tr {
                td { code { (cache.key) } } td { (short_ref(&cache.scope)) }
                td { (bytes(cache.size)) } td { (visit.time(cache.used_at)) }
            }
        }
        @if all.next.is_some() { tr { td.muted colspan="4" { code { "troupe cache list" } " shows the rest." } } }
    };
    table_card("Caches", &["Key", "Branch", "Size", "Last used"], "None.", rows)
}

fn settings(repo: &RepoView, secrets: Option<SecretNames>) -> Markup {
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
        p.more { "Change settings with " code { "troupe repo add" } "." }
    }
}
