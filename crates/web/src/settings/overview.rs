//! Lists the settings of a repository or an environment, with links to the dialogs that change them.

use api::dto::{EnvironmentView, SecretLimitsView};
use common::duration;
use common::text::shorten;
use maud::{Markup, html};

use super::{Dialog, Settings};
use crate::html::widgets::{card, empty};
use crate::html::{Page, Section};

pub(super) fn page(settings: &Settings) -> Page {
    let title = format!("Settings of {}", settings.title());
    let body = html! {
        div.heading {
            h1 { (title) }
            div.actions {
                @if settings.environment.is_some() { a.button href=(settings.url_of(None)) { "All settings" } }
                a.button href={ "/repos/" (settings.repo) } { "Repository" }
            }
        }
        @if let Some(environment) = &settings.environment {
            (card("Rules", html! {
                ul.rows { (row(settings, &environment.name, &describe_rules(environment), [Dialog::Environment, Dialog::RemoveEnvironment])) }
            }))
        }
        (secrets(settings)) (variables(settings))
        @if settings.environment.is_none() {
            (environments(settings))
            (card("Caches", html! {
                p.padded { a.button href=(settings.dialog_url(Dialog::RemoveCaches, "")) { "Remove caches" } }
            }))
        }
    };
    Page::new(Section::Repos, title, body)
}

fn secrets(settings: &Settings) -> Markup {
    let rows = html! {
        @for name in &settings.secrets.names {
            (row(settings, name, &describe_limits(settings.secrets.limits.get(name)), [Dialog::Secret, Dialog::RemoveSecret]))
        }
    };
    list("Secrets", rows, &settings.dialog_url(Dialog::Secret, ""), "Add secret")
}

fn variables(settings: &Settings) -> Markup {
    let rows = html! {
        @for one in &settings.variables {
            (row(settings, &one.name, &shorten(&one.value, 200), [Dialog::Variable, Dialog::RemoveVariable]))
        }
    };
    list("Variables", rows, &settings.dialog_url(Dialog::Variable, ""), "Add variable")
}

fn environments(settings: &Settings) -> Markup {
    let rows = html! {
        @for one in &settings.environments {
            li.row { div.grow { a.name href=(settings.url_of(Some(&one.name))) { (one.name) } div.muted { (describe_rules(one)) } } }
        }
    };
    list("Environments", rows, &settings.dialog_url(Dialog::Environment, ""), "Add environment")
}

fn list(title: &str, rows: Markup, add_url: &str, add_label: &str) -> Markup {
    let body = html! {
        @if rows.0.is_empty() { (empty("None.")) } @else { ul.rows { (rows) } }
        p.more { a.button href=(add_url) { (add_label) } }
    };
    card(title, body)
}

fn row(settings: &Settings, name: &str, detail: &str, [change, remove]: [Dialog; 2]) -> Markup {
    html! {
        li.row {
            div.grow { strong { (name) } div.muted { (detail) } }
            div.actions {
                a.button href=(settings.dialog_url(change, name)) aria-label={ "Change " (name) } { "Change" }
                a.button href=(settings.dialog_url(remove, name)) aria-label={ "Remove " (name) } { "Remove" }
            }
        }
    }
}

fn describe_limits(limits: Option<&SecretLimitsView>) -> String {
    let Some(limits) = limits else { return "Not limited".to_owned() };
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
    if !environment.refs.is_empty() {
        rules.push(format!("Only for {}", environment.refs.join(", ")));
    }
    if environment.wait_seconds > 0 {
        rules.push(format!("Waits {}", duration::format(u64::from(environment.wait_seconds) * 1000)));
    }
    if rules.is_empty() { "No rules".to_owned() } else { rules.join(" · ") }
}
