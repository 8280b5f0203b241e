//! Lists, adds, changes and removes stored settings, of whichever kind the query names.

use api::dto::PoolSettingsView;
use api::dto::stored_settings::WantedSettings;
use api::query::Queries;
use api::settings::{Entries, Key, Kind, Topic, Values, catalog};
use api::{Answer, OrProblem as _, Problem};
use maud::{Markup, html};
use serde_json::json;

use super::{CONFIGURATION, POLICIES, machines};
use crate::forms::{Fields, FormPage, Submit, new_name, warn_or_redirect};
use crate::html::widgets::list_card;
use crate::html::{Page, Section};
use crate::reply::no_page;
use crate::settings::fields::{SettingForm, apply, summary};
use crate::visit::{Form, Visit, url};

pub(super) async fn read_all(visit: &Visit) -> Result<Entries, Problem> {
    visit.queries().scan(Queries::stored_settings).await?
}

/// `name` is empty for a new setting, and for one that exists exactly once.
pub(crate) fn edit_url(kind: &Kind, name: &str) -> String {
    url("/setting", [("kind", kind.pattern), ("name", name)])
}

pub(crate) fn remove_url(key: &Key) -> String {
    url("/setting/remove", [("kind", key.kind().pattern), ("name", key.name())])
}

/// Leaves out the kinds within a repository, which its own settings page has.
fn cluster_kinds() -> impl Iterator<Item = &'static Kind> {
    catalog::KINDS.iter().copied().filter(|kind| !kind.pattern.contains("*."))
}

pub(super) fn card(title: &str, if_empty: &str, topic: Topic, all: &Entries) -> Markup {
    let kinds = Vec::from_iter(cluster_kinds().filter(|kind| kind.topic == topic));
    let rows = html! {
        @for kind in &kinds {
            @for (key, values) in all.iter().filter(|(key, _)| key.kind().pattern == kind.pattern) { (row(key, values)) }
        }
        @for (key, values) in all.iter().filter(|(key, _)| key.kind().topic == topic) {
            @if key.kind().pattern == catalog::NETWORK_ENVIRONMENT.pattern { (environment_list_row(key, values)) }
        }
    };
    let buttons = html! {
        @for kind in kinds.iter().filter(|kind| kind.is_named()) { a.button href=(edit_url(kind, "")) { "Add " (kind.noun) } }
    };
    list_card(title, if_empty, rows, buttons)
}

fn row(key: &Key, values: &Values) -> Markup {
    let kind = key.kind();
    let name = if kind.is_named() { key.name() } else { "" };
    let (initial, rest) = kind.noun.split_at(1);
    html! {
        li.row {
            div.grow {
                strong { (initial.to_uppercase()) (rest) } @if kind.is_named() { " " span.tag { (name) } }
                div.muted { (summary(kind, values)) }
            }
            div.actions {
                a.button href=(edit_url(kind, name)) aria-label={ "Change " (kind.noun) " " (name) } { "Change" }
                @if kind.is_named() { a.button data-dialog href=(remove_url(key)) aria-label={ "Remove " (kind.noun) " " (name) } { "Remove" } }
            }
        }
    }
}

/// The forms take one name, and this list has two.
fn environment_list_row(key: &Key, values: &Values) -> Markup {
    html! {
        li.row {
            div.grow {
                strong { "Allow-list" } " " span.tag { (key.name()) }
                " for the environment " span.tag { (key.name_in("environments").unwrap_or_default()) }
                div.muted { (summary(key.kind(), values)) }
                div.muted { "Change it with " code { "troupe network" } " or in the settings file." }
            }
        }
    }
}

/// The setting that the query selects.
struct Selection {
    kind: &'static Kind,
    /// None for a new setting.
    key: Option<Key>,
    all: Entries,
    back: &'static str,
}

impl Selection {
    async fn read(visit: &Visit) -> Result<Self, Problem> {
        let kind = cluster_kinds().find(|kind| kind.pattern == visit.query("kind")).ok_or_else(no_page)?;
        let back = match kind.topic {
            Topic::Pool => machines::PATH,
            Topic::Queue | Topic::WorkflowPolicy | Topic::NetworkList => POLICIES.path,
            Topic::NotificationRule => CONFIGURATION.path,
            Topic::Repo => "/repos",
            _ => return Err(no_page()),
        };
        // A form that starts from old settings would undo the changes since then.
        visit.api.store.linearizable().await.or_problem()?;
        let all = read_all(visit).await?;
        let name = visit.query("name");
        let key = (!kind.is_named() || !name.is_empty()).then(|| Key::new(kind, &[name]));
        if key.as_ref().is_some_and(|key| !all.contains_key(key)) {
            return Err(Problem::not_found(kind.noun, &name));
        }
        Ok(Self { kind, key, all, back })
    }

    fn form(&self) -> SettingForm {
        if let Some(stored) = self.key.as_ref().and_then(|key| self.all.get(key)) {
            return SettingForm::new(self.kind, stored.clone(), |_, _| true);
        }
        let defaults = match self.kind.topic {
            Topic::Pool => json!(PoolSettingsView::default()),
            Topic::NotificationRule => json!({ "on": ["failure", "recovery"] }),
            _ => json!({}),
        };
        // A new repository gets the defaults of its other options.
        SettingForm::new(self.kind, defaults.as_object().cloned().unwrap_or_default(), |_, field| {
            self.kind.topic != Topic::Repo || catalog::REGISTRATION.iter().any(|one| one.name == field.name)
        })
    }

    async fn save(&self, visit: &Visit, form: &Form) -> Result<Vec<String>, Problem> {
        let named = |name: &str| Key::new(self.kind, &[name]);
        let key = match &self.key {
            Some(key) => key.clone(),
            None => named(&new_name(form.get("name"), |name| self.all.contains_key(&named(name)))?),
        };
        self.form().read(form)?.save(visit, form, &key).await
    }
}

pub(crate) async fn dialog(visit: &Visit, fields: Fields<'_>) -> Result<Page, Problem> {
    let selection = Selection::read(visit).await?;
    let is_new = selection.key.is_none();
    let hint = match selection.kind.topic {
        Topic::WorkflowPolicy | Topic::NetworkList => {
            "The repository that it covers, a prefix such as acme/*, or * for all."
        }
        Topic::Queue => "The name of what it applies to.",
        Topic::Repo => "Such as acme/web.",
        _ => "It cannot change later.",
    };
    let verb = if is_new { "Add" } else { "Change" };
    let page = FormPage {
        section: Some(Section::Admin),
        title: format!("{verb} {} {}", selection.kind.noun, visit.query("name")).trim_end().to_owned(),
        body: html! { (fields.name(is_new, hint)) (selection.form().render(fields)) },
        submit: Submit::Primary("Save"),
        back: selection.back,
    };
    Ok(page.render(visit, fields))
}

pub(crate) async fn save(visit: &Visit, form: &Form) -> Answer {
    let selection = Selection::read(visit).await?;
    Ok(match selection.save(visit, form).await {
        Ok(warnings) => warn_or_redirect(visit, Section::Admin, "Saved", &warnings, selection.back),
        Err(problem) => visit.show_refusal(&dialog(visit, Fields::refused(form, &problem)).await?, &problem),
    })
}

pub(crate) async fn remove_dialog(visit: &Visit, fields: Fields<'_>) -> Result<Page, Problem> {
    let Selection { kind, key, all, back } = Selection::read(visit).await?;
    let key = key.filter(|_| kind.is_named()).ok_or_else(no_page)?;
    let body = html! {
        @if kind.topic == Topic::Repo { p { "Its secrets, variables, environments and caches are deleted for good. Its runs stay." } }
        @else { p { (summary(kind, &all[&key])) } }
        (fields.keep_protections())
    };
    let title = format!("Remove {} {}?", kind.noun, key.name());
    Ok(FormPage { section: Some(Section::Admin), title, body, submit: Submit::Danger("Remove"), back }
        .render(visit, fields))
}

pub(crate) async fn remove(visit: &Visit, form: &Form) -> Answer {
    let Selection { key, back, .. } = Selection::read(visit).await?;
    let wanted = WantedSettings {
        remove: vec![key.ok_or_else(no_page)?.path().to_vec()],
        ..WantedSettings::default()
    };
    Ok(match apply(visit, form, wanted).await {
        Ok(warnings) => warn_or_redirect(visit, Section::Admin, "Removed", &warnings, back),
        Err(problem) => {
            visit.show_refusal(&remove_dialog(visit, Fields::refused(form, &problem)).await?, &problem)
        }
    })
}
