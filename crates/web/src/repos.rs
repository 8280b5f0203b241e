//! The repository list, and the page of a repository with its workflows, environments, caches and settings.

use std::collections::BTreeMap;

use api::Problem;
use api::dto::{
    CacheView, EnvironmentView, RepoView, RootlessDockerName, SecretNames, VariableList, WorkflowView,
};
use api::operations::caches::ListCaches;
use api::operations::environments::ListEnvironments;
use api::operations::failures::GetRepoTests;
use api::operations::repos::ListWorkflows;
use api::operations::run_list::ListRuns;
use api::operations::secrets::ListSecrets;
use api::operations::variables::ListVariables;
use api::page::Page as List;
use api::query::{Condition, RunSearch};
use common::size;
use domain::{RepoName, Right, Subject};
use maud::{Markup, html};

use crate::fragments::{run_list, run_status, run_title, short_ref};
use crate::html::widgets::{card, empty, fact, table, table_card, tags, tags_or};
use crate::html::{Page, Section, Status};
use crate::visit::{Visit, url};
use crate::{contacts, deployments, enable, runs, test_cards};

pub(super) async fn list(visit: &Visit) -> Result<Page, Problem> {
    let queries = visit.queries();
    let searches = Vec::from_iter(
        queries.repo_names().map(|(_, repo)| RunSearch::in_repo(*repo, 1).with(Condition::NoTrial)),
    );
    let found = queries.runs(&visit.api).search_available(&searches).await;
    let last_runs = BTreeMap::from_iter(found.iter().map(|(id, run)| (run.repo, (id, run))));
    let failing = queries.failing_repos();
    let rows = html! {
        @for (name, repo) in queries.repo_names() {
            tr {
                td {
                    a.name href={ "/repos/" (name) } { (name) }
                    @if failing.contains(repo) { (contacts::pills(&queries.repo_view(name)?.contacts)) }
                }
                @if let Some((id, run)) = last_runs.get(&Some(*repo)).copied() {
                    td { (run_status(&found.queries, id, run).icon()) " " a href={ "/runs/" (id) } { (run_title(run)) } }
                    td { (visit.time(run.created_at.0)) }
                } @else { td.muted colspan="2" { "No runs yet" } }
            }
        }
    };
    let may_enable = enable::is_possible(&queries);
    let if_empty = match may_enable {
        true => "No repositories yet.",
        false => "No repositories yet. Add one with “troupe repo add”.",
    };
    let body = html! {
        div.heading { h1 { "Repositories" } @if may_enable { div.actions { (enable::button()) } } }
        div.card { (table("Repositories", &["Name", "Last run", "Started"], if_empty, rows)) }
    };
    Ok(Page::new(Section::Repos, "Repositories", body).live())
}

pub(super) async fn page(visit: &Visit, name: &RepoName) -> Result<Page, Problem> {
    // The repository may have been enabled through another node a moment ago.
    let queries = visit.queries_catching_up(|queries| queries.find_repo(name).is_some()).await?;
    let (view, subject) = (queries.repo_view(name)?, Subject::Repo(queries.resolve_repo(name)?));
    let [has_role, may_dispatch, is_maintainer] =
        [Right::Read, Right::Submit, Right::Admin].map(|right| queries.has_right(right, subject));
    let recent = ListRuns { repo: Some(name.to_string()), limit: Some(5), ..ListRuns::default() };
    let (runs, _) = runs::find(visit, recent).await?;
    let found = visit.runs().find_available(&runs).await;
    let all = visit.get(ListWorkflows { repo: name.to_string() }).await?;
    let tests = visit.get(GetRepoTests { repo: name.to_string() }).await?;
    let details = if has_role { details(visit, &view, is_maintainer).await? } else { Markup::default() };
    let body = html! {
        div.heading {
            h1 { (name) }
            @if view.public { (Status::Running.pill_with("Public")) }
            div.actions {
                a.button href=(url("/runs", [("repo", name.as_str())])) { "All runs" }
                @if is_maintainer { a.button href={ "/settings/" (name) } { "Settings" } }
            }
        }
        div #notices { (contacts::notices(visit, &view, is_maintainer)) }
        (card("Workflows", workflows(visit, name.as_str(), &all.items, may_dispatch, is_maintainer)))
        (card("Recent runs", run_list(visit, &found, &runs, "No runs yet.")))
        (test_cards::render(&tests))
        (details)
    };
    Ok(Page::new(Section::Repos, name.as_str(), body).live())
}

/// Renders the cards that stay hidden from the public.
async fn details(visit: &Visit, view: &RepoView, is_maintainer: bool) -> Result<Markup, Problem> {
    let repo = || view.name.clone();
    let environments = environments(&view.name, &visit.get(ListEnvironments { repo: repo() }).await?);
    let variables = variables(&visit.get(ListVariables { repo: repo(), environment: None }).await?);
    let caches = caches(
        visit,
        &visit.get(ListCaches { repo: repo(), limit: Some(50), ..ListCaches::default() }).await?,
    );
    let deployments = deployments::recent(visit, &view.name).await?;
    let secrets = ListSecrets { repo: repo(), environment: None };
    let secrets = if is_maintainer { Some(visit.get(secrets).await?) } else { None };
    Ok(html! {
        (deployments)
        (card("Forge", contacts::facts(visit, view)))
        div.columns { (environments) (variables) }
        (caches)
        (card("Registration", registration(view, visit.api.http.public_origin_and_path().1, secrets)))
    })
}

fn workflows(
    visit: &Visit,
    repo: &str,
    all: &[WorkflowView],
    may_dispatch: bool,
    may_switch: bool,
) -> Markup {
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
                        @if workflow.disabled {
                            div.muted { strong { "Disabled." } " It starts no runs until a maintainer enables it." }
                        }
                        @for schedule in &workflow.schedules {
                            div.muted {
                                "Schedule " code { (schedule.cron) } " " (schedule.zone)
                                @if let Some(at) = schedule.next_at { ", next run " (visit.time(at)) }
                            }
                        }
                    }
                    div.actions {
                        a.button href=(badge) { "Badge" }
                        @if workflow.dispatch && may_dispatch && !workflow.disabled {
                            a.button href=(url(&format!("/dispatch/{repo}"), [this])) { "Run workflow" }
                        }
                        @if may_switch { (crate::settings::workflow_switch(visit, repo, workflow)) }
                    }
                }
            }
        }
    }
}

fn yes_or_no(value: bool) -> &'static str {
    if value { "Yes" } else { "No" }
}

fn environments(repo: &str, all: &List<EnvironmentView>) -> Markup {
    let rows = html! {
        @for one in &all.items {
            tr {
                td { a href=(deployments::url_of(repo, &one.name)) { (one.name) } }
                td { @if one.refs.is_empty() { "Any" } (tags(one.refs.iter().map(String::as_str))) }
                td { (one.describe_approval()) " " (tags_or(&one.reviewers, "")) }
                td { @if one.wait_seconds == 0 { "None" } @else { (common::duration::format(u64::from(one.wait_seconds) * 1000)) } }
            }
        }
    };
    table_card("Environments", &["Name", "Refs", "Approval", "Wait"], "None.", rows)
}

fn variables(all: &VariableList) -> Markup {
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

fn registration(repo: &RepoView, prefix: &str, secrets: Option<SecretNames>) -> Markup {
    let list = |all: &[String]| tags_or(all, "None");
    html! {
        dl.facts {
            (fact("Clone URL", html! { code { (repo.clone_url) } }))
            @if repo.connection.is_none() {
                (fact("Webhook path", html! { code { (prefix) "/v1/hooks/" (repo.name) } }))
            }
            (fact("Commit statuses", repo.statuses.as_ref().map_or("Not sent", |to| &to.forge)))
            (fact("Forks need approval", yes_or_no(repo.approve_forks)))
            (fact("Edition", &repo.edition))
            (fact("Jobs get Docker", match (repo.docker, repo.rootless_docker) {
                (true, RootlessDockerName::All) => "With root on the node; rootless for forks and outside events",
                (true, _) => "With root on the node",
                (false, RootlessDockerName::All) => "Rootless, also for forks and outside events",
                (false, RootlessDockerName::Trusted) => "Rootless",
                (false, RootlessDockerName::Off) => "No",
            }))
            (fact("Protected refs", html! { "Default branch " (tags(repo.protected_refs.iter().chain(&repo.forge_protected_branches).map(String::as_str))) }))
            (fact("Private submodules", repo.submodules.as_deref().map_or_else(|| html! { "Any" }, list)))
            (fact("Shares its actions with", match (&repo.shares_actions_with, repo.shares_actions) {
                (_, false) => html! { "Nobody" },
                (None, true) => html! { "All repositories" },
                (Some(users), true) => list(users),
            }))
            (fact("Separate volumes", yes_or_no(repo.separate_volumes)))
            (fact("Public", yes_or_no(repo.public)))
            (fact("Public badges", yes_or_no(repo.public_badges)))
            (fact("Labels", list(&repo.labels)))
            @if let Some(secrets) = secrets { (fact("Secrets", list(&secrets.names))) }
        }
        p.more { "An administrator of the cluster changes the registration with " code { "troupe repo add" } "." }
    }
}
