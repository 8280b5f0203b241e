//! Lists the settings of a repository, an environment or a name prefix, with links to the dialogs that change them.

use std::collections::BTreeSet;

use api::Problem;
use api::dto::{EnvironmentView, SecretLimitsView};
use api::query::Queries;
use cluster_state::ValueScope;
use common::duration;
use common::text::shorten;
use domain::{Right, Subject};
use maud::{Markup, html};

use super::{Dialog, Repository, Settings, notifications, options, repository};
use crate::deployments::{reviewer_name, reviewer_warnings};
use crate::html::widgets::{card, list_card};
use crate::html::{Page, Section};
use crate::visit::{Visit, url};

/// A new variable of the same name overrides any other.
const MAX_OVERRIDE_LINKS: usize = 3;

pub(super) async fn page(visit: &Visit, settings: &Settings) -> Result<Page, Problem> {
    let title = format!("Settings of {}", settings.title());
    let queries = visit.queries();
    let whole_repo = settings.repo.as_ref().filter(|_| settings.environment.is_none());
    let body = html! {
        div.heading {
            h1 { (title) }
            div.actions {
                @if settings.environment.is_some() { a.button href=(settings.url_of(None)) { "All settings" } }
                @if whole_repo.is_some() { a.button href="#options" { "Jump to options" } }
                @if visit.has_right(Right::Admin, Subject::Cluster) { a.button href=(url("/audit", [("repo", settings.owner.as_str())])) { "Audit log" } }
                @if settings.repo.is_some() { a.button href={ "/repos/" (settings.owner) } { "Repository" } }
            }
        }
        p.notice.succeeded #saved { "The change is saved." }
        @if settings.repo.is_none() {
            p { "Every repository whose name matches " code { (settings.owner) } " gets these, unless it has its own of the same name." }
        }
        @if let Some(environment) = &settings.environment {
            (reviewer_warnings(environment))
            (card("Rules", html! {
                ul.rows { (row(settings, &environment.name, html! { (describe_rules(environment)) }, [Dialog::Environment, Dialog::RemoveEnvironment])) }
            }))
        }
        (secrets(visit, &queries, settings)) (variables(visit, &queries, settings))
        @if let Some(repo) = whole_repo {
            (prefixes(&queries, settings, repo))
            (environments(&queries, settings, repo))
            (options::cards(visit, repo))
            (notifications::list(visit, repo).await?)
            (card("Caches", html! { p.padded { (dialog_button(settings, Dialog::RemoveCaches, "Remove caches")) } }))
            (repository::cards(visit, repo))
        }
    };
    Ok(Page::new(Section::Repos, title, body))
}

fn dialog_button(settings: &Settings, dialog: Dialog, label: &str) -> Markup {
    html! { a.button href=(settings.dialog_url(dialog, "")) { (label) } }
}

/// Returns a function that says who has last set a name, as far as the visitor may know.
fn last_changes<'a>(
    visit: &'a Visit,
    queries: &'a Queries,
    settings: &Settings,
    action: &str,
) -> impl Fn(&str) -> Markup + use<'a> {
    let records = queries.last_actions(action, settings.repo.as_ref().map(|repo| &repo.name));
    let scope = settings.scope();
    move |name| {
        html! {
            @if let Some(record) = records.get(&scope.qualify(name).to_lowercase()) { " · set by " (record.actor.name) " " (visit.time(record.at.0)) }
        }
    }
}

fn secrets(visit: &Visit, queries: &Queries, settings: &Settings) -> Markup {
    let last_change = last_changes(visit, queries, settings, "secret.put");
    let rows = html! {
        @for name in &settings.secrets.names {
            (row(settings, name, html! { (describe_limits(settings.secrets.limits.get(name))) (last_change(name)) }, [Dialog::Secret, Dialog::RemoveSecret]))
        }
        @for (name, prefix) in &settings.inherited_secrets(queries) { (inherited_row(name, "", prefix, settings.has_secret(name))) }
    };
    list_card("Secrets", "None.", rows, dialog_button(settings, Dialog::Secret, "Add secret"))
}

fn variables(visit: &Visit, queries: &Queries, settings: &Settings) -> Markup {
    let last_change = last_changes(visit, queries, settings, "variable.put");
    let rows = html! {
        @for one in &settings.variables {
            (row(settings, &one.name, html! { code { (shorten(&one.value, 200)) } (last_change(&one.name)) }, [Dialog::Variable, Dialog::RemoveVariable]))
        }
        @for (name, (value, prefix)) in &settings.inherited_variables(queries) {
            (inherited_row(name, &shorten(value, 200), prefix, settings.variable(name).is_some()))
        }
    };
    list_card("Variables", "None.", rows, dialog_button(settings, Dialog::Variable, "Add variable"))
}

fn inherited_row(name: &str, detail: &str, prefix: &str, is_overridden: bool) -> Markup {
    html! {
        li.row {
            div.grow { strong { (name) } div.muted { (detail) } }
            div.end { "from " span.tag { (prefix) } @if is_overridden { br; "overridden here" } }
        }
    }
}

/// Links to the prefixes of the repository's name that the caller may manage: the shortest one, those that end with
/// a slash, and those that have settings.
fn prefixes(queries: &Queries, settings: &Settings, repo: &Repository) -> Markup {
    let name = repo.name.as_str();
    let variables = queries.inherited_variables(&ValueScope::Repo(repo.id));
    let used = variables.iter().map(|(_, prefix)| prefix).chain(settings.secrets.inherited.values());
    let used: BTreeSet<_> = used.map(|prefix| prefix.trim_end_matches('*')).collect();
    let all = (0..=name.len()).filter_map(|end| name.get(..end));
    let allowed = all.filter(|prefix| queries.has_right_for_prefix(Right::Admin, prefix));
    let shown =
        allowed.enumerate().filter(|(at, prefix)| *at == 0 || prefix.ends_with('/') || used.contains(prefix));
    let links =
        html! { @for (_, prefix) in shown { a.button href={ "/settings/" (prefix) "*" } { (prefix) "*" } } };
    html! {
        @if !links.0.is_empty() {
            (card("Shared secrets and variables", html! {
                div.padded.actions { span { "For all repositories whose names match:" } (links) }
            }))
        }
    }
}

fn environments(queries: &Queries, settings: &Settings, repo: &Repository) -> Markup {
    let rows = html! {
        @for one in queries.environments(repo.id).map(|one| queries.environment_view(repo.id, one)) {
            @let scope = ValueScope::Environment(repo.id, one.name.clone());
            @let variables = queries.variables_in(&scope);
            @let link = |dialog: Dialog, name: &str| settings.dialog_url_in(&one.name, dialog, name);
            li.row {
                div.grow {
                    a.name href=(settings.url_of(Some(&one.name))) { (one.name) }
                    div.muted { (describe_rules(&one)) }
                    (reviewer_warnings(&one))
                    div.shortcuts {
                        @for name in queries.secret_names(&scope) { a href=(link(Dialog::Secret, &name)) { "Secret " (name) } }
                        @for name in variables.keys().copied() { a href=(link(Dialog::Variable, name)) { "Variable " (name) } }
                        @for shared in settings.variables.iter().filter(|shared| !variables.contains_key(shared.name.as_str())).take(MAX_OVERRIDE_LINKS) {
                            a href=(link(Dialog::Variable, &shared.name)) { "Override " (shared.name) }
                        }
                        a href=(link(Dialog::Secret, "")) { "New secret" }
                        a href=(link(Dialog::Variable, "")) { "New variable" }
                    }
                }
                div.actions { a.button href=(link(Dialog::Environment, &one.name)) aria-label={ "Change rules of " (one.name) } { "Change rules" } }
            }
        }
    };
    list_card("Environments", "None.", rows, dialog_button(settings, Dialog::Environment, "Add environment"))
}

fn row(settings: &Settings, name: &str, detail: Markup, [change, remove]: [Dialog; 2]) -> Markup {
    html! {
        li.row {
            div.grow { strong { (name) } div.muted { (detail) } }
            div.actions {
                a.button href=(settings.dialog_url(change, name)) aria-label={ "Change " (name) } { "Change" }
                a.button data-dialog href=(settings.dialog_url(remove, name)) aria-label={ "Remove " (name) } { "Remove" }
            }
        }
    }
}

fn describe_limits(limits: Option<&SecretLimitsView>) -> String {
    let Some(limits) = limits else { return "Not limited to certain refs, events or workflows".to_owned() };
    let parts = [("refs", &limits.refs), ("events", &limits.events), ("workflows", &limits.workflows)];
    let parts = parts
        .iter()
        .filter(|(_, all)| !all.is_empty())
        .map(|(kind, all)| format!("{kind} {}", all.join(", ")));
    format!("Only for {}", parts.collect::<Vec<_>>().join("; "))
}

fn describe_rules(environment: &EnvironmentView) -> String {
    let mut rules = Vec::new();
    if environment.approval {
        rules.push(format!("Approval {}", environment.describe_approval()));
    }
    if let Some(unused) = environment.describe_unused_rules() {
        rules.push(format!("Needs no approval, so {unused}"));
    }
    if environment.approval && !environment.reviewers.is_empty() {
        let names = environment.reviewers.iter().map(|who| reviewer_name(who));
        rules.push(format!("Reviewers: {}", Vec::from_iter(names).join(", ")));
    }
    if !environment.refs.is_empty() {
        rules.push(format!("Only for {}", environment.refs.join(", ")));
    }
    if environment.wait_seconds > 0 {
        rules.push(format!("Waits {}", duration::format(u64::from(environment.wait_seconds) * 1000)));
    }
    if rules.is_empty() { "No rules".to_owned() } else { rules.join(" · ") }
}
