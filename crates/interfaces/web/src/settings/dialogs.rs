//! The forms that add, change and remove one setting.

use api::Problem;
use api::dto::EnvironmentView;
use api::settings::catalog;
use common::duration;
use maud::{Markup, html};
use serde_json::json;

use super::{Dialog, Settings, exact_query};
use crate::forms::{Fields, FormPage, Submit, caption};
use crate::html::{Page, Section};
use crate::settings::fields::inputs;
use crate::visit::Visit;

fn value_field(hint: &str, value: &str) -> Markup {
    // A browser drops the first line break in a text area, so add one.
    html! { label.field { (caption("Value", hint)) textarea name="value" rows=(value.lines().count().clamp(2, 12)) autocomplete="off" spellcheck="false" { "\n" (value) } } }
}

/// Returns a wait as text that parses to the same value. `duration::format` may round.
fn wait_text(seconds: u32) -> String {
    let short = duration::format(u64::from(seconds) * 1000);
    match seconds {
        0 => String::new(),
        _ if duration::parse_seconds(&short) == Ok(seconds) => short,
        _ => format!("{seconds}s"),
    }
}

pub(super) fn page(
    visit: &Visit,
    settings: &Settings,
    dialog: Dialog,
    fields: Fields<'_>,
) -> Result<Page, Problem> {
    let name = exact_query(visit, "name");
    let title = |noun| if name.is_empty() { format!("Add {noun}") } else { format!("Change {name}") };
    let removal = |consequence: &str| (format!("Remove {name}?"), html! { p { (consequence) } });
    let (title, body) = match dialog {
        Dialog::Secret => (title("secret"), secret(settings, name, fields)?),
        Dialog::Variable => (title("variable"), variable(visit, settings, name, fields)?),
        Dialog::Environment => (title("environment"), environment(settings.environment.as_ref(), fields)),
        Dialog::RemoveSecret => {
            let next = settings.inherited_secrets(&visit.queries()).remove(name);
            removal(&format!("Its value cannot be restored. {}", describe_successor(next)))
        }
        Dialog::RemoveVariable => {
            let next = settings.inherited_variables(&visit.queries()).remove(name);
            removal(&describe_successor(next.map(|(_, place)| place)))
        }
        Dialog::RemoveEnvironment => removal(
            "Its rules, secrets and variables go too. If it has rules, its jobs that have not started fail. Later ones run from any ref without approval.",
        ),
        Dialog::RemoveCaches => ("Remove caches?".to_owned(), caches(fields)),
    };
    let saves = matches!(dialog, Dialog::Secret | Dialog::Variable | Dialog::Environment);
    let body = html! {
        p.muted { "In " (settings.title()) }
        (body)
        @if saves { (fields.keep_protections()) }
        input type="hidden" name="version" value=(settings.version(dialog, name));
    };
    let submit = if saves { Submit::Primary("Save") } else { Submit::Danger("Remove") };
    let back = &settings.url_of(settings.environment_name());
    Ok(FormPage { section: Some(Section::Repos), title, body, submit, back }.render(visit, fields))
}

/// `place` is where a secret or variable of the same name is set.
fn describe_successor(place: Option<String>) -> String {
    place
        .map_or("Jobs then get an empty value.".to_owned(), |place| format!("Jobs then get that of {place}."))
}

fn secret(settings: &Settings, name: &str, fields: Fields<'_>) -> Result<Markup, Problem> {
    if !name.is_empty() && !settings.has_secret(name) {
        return Err(Problem::not_found("secret", &name));
    }
    let limits = settings.secrets.limits.get(name).cloned().unwrap_or_default();
    // If a new value was refused, an empty field must not silently keep the old one.
    let needs_value = ["value", "needs_value"].iter().any(|field| !fields.value(field, "").is_empty());
    let hint = match name {
        _ if needs_value => "Enter it again.",
        "" => "It is never shown again.",
        _ => "Leave it empty to keep the stored value.",
    };
    Ok(html! {
        (fields.name(name.is_empty(), "Letters, digits and _, such as DEPLOY_TOKEN."))
        // Never send a secret back, not even the one that was just typed.
        (value_field(hint, ""))
        @if needs_value { input type="hidden" name="needs_value" value="yes"; }
        (inputs(&catalog::REPO_SECRET, &["refs", "events", "workflows"], &json!(limits), fields))
    })
}

fn variable(visit: &Visit, settings: &Settings, name: &str, fields: Fields<'_>) -> Result<Markup, Problem> {
    let queries = visit.queries();
    let of_repo = settings.repo_variables(&queries).get(name).copied();
    let stored = match name {
        "" => "",
        name => {
            settings.value_for_jobs(&queries, name).ok_or_else(|| Problem::not_found("variable", &name))?
        }
    };
    Ok(html! {
        (fields.name(name.is_empty(), "Letters, digits and _, such as REGION."))
        @if of_repo.is_some() { p { "Only this environment's jobs get this value. The repository keeps its own." } }
        (value_field("Everyone with a role in the repository sees it.", fields.value("value", stored)))
    })
}

fn environment(stored: Option<&EnvironmentView>, fields: Fields<'_>) -> Markup {
    html! {
        (fields.name(stored.is_none(), "As in the key environment of a job, such as production."))
        (inputs(&catalog::ENVIRONMENT, &["approval", "reviewers", "prevent_self_review", "refs"], &json!(stored), fields))
        (fields.text("wait", "Wait before its jobs start", "Such as 90s or 1h30m. Empty for no wait.", &wait_text(stored.map_or(0, |known| known.wait_seconds))))
    }
}

fn caches(fields: Fields<'_>) -> Markup {
    html! {
        (fields.text("prefix", "Keys that begin with", "Empty for all keys.", ""))
        (fields.text("ref", "Branch or full ref", "Such as main or refs/tags/v1. Empty for all.", ""))
    }
}
