//! The settings of the whole cluster: those that it stores, and those that only the nodes' files have.

use api::dto::{ConfigChanges, ConfigSource, ConfigView};
use api::operations::config::{ChangeConfig, ListConfig};
use api::settings::Topic;
use api::{Answer, Problem};
use common::text::count;
use common::{duration, size};
use domain::settings::{CAS, section_of};
use maud::{Markup, html};

use super::{CONFIGURATION, checklist, stored};
use crate::forms::{Fields, FormPage, Submit};
use crate::html::widgets::{card, message, table};
use crate::html::{Page, Section};
use crate::visit::{Form, Visit, url};
use crate::{manual, reply};

const CHANGE_PATH: &str = "/configuration/change";

pub(crate) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let all = stored::read_all(visit).await?;
    let settings = visit.get(ListConfig {}).await?.items;
    let (mail, others): (Vec<_>, Vec<_>) =
        settings.into_iter().partition(|one| one.name.starts_with("mail."));
    Ok(CONFIGURATION.page(html! {
        (checklist::render(visit, false))
        (stored::card("Notifications", "No rule covers the whole cluster.", Topic::NotificationRule, &all))
        div #mail { (config_card("Mail", &mail)) }
        (config_card("Retention, storage and limits", &others))
        p.muted { "To keep all stored settings in git, run " code { "troupe settings export" } "." }
    }))
}

pub(super) fn config_card(title: &str, settings: &[ConfigView]) -> Markup {
    let reference = manual::read("reference/settings.md").unwrap_or_default();
    let rows = html! {
        @for ConfigView { name, value, source, .. } in settings {
            tr {
                td { code { (name) } }
                td.long { (describe_value(name, value)) }
                td { (source.as_str()) }
                td.prose.muted { (message(manual::describe_setting(&reference, name).unwrap_or_default())) }
            }
        }
    };

    let mut sections =
        Vec::from_iter(settings.iter().filter(|one| one.storable).map(|one| section_of(&one.name)));
    sections.dedup();
    let changes = html! {
        p.more {
            @for section in sections { a.button href=(url(CHANGE_PATH, [("section", section)])) { "Change " (section) } " " }
        }
    };
    card(title, html! { (table(title, &["Setting", "Value", "Source", "Meaning"], "", rows)) (changes) })
}

async fn selected(visit: &Visit) -> Result<Vec<ConfigView>, Problem> {
    let mut settings = visit.get(ListConfig {}).await?.items;
    settings.retain(|one| one.storable && section_of(&one.name) == visit.query("section"));
    if settings.is_empty() {
        return Err(Problem::not_found("section of the settings", &visit.query("section")));
    }
    Ok(settings)
}

pub(crate) async fn change_dialog(visit: &Visit, fields: Fields<'_>) -> Result<Page, Problem> {
    let reference = manual::read("reference/settings.md").unwrap_or_default();
    let body = html! {
        @for ConfigView { name, value, secret, source, .. } in &selected(visit).await? {
            @let help = manual::describe_setting(&reference, name).unwrap_or_default();
            @if *secret {
                (fields.secret(name, name, "Leave it empty to keep what is there."))
            } @else if name == CAS.name {
                (fields.lines(name, name, "Paste the text of a PEM file.", value))
            } @else {
                (fields.text(name, name, help, value))
            }
            @if *source == ConfigSource::Stored { (fields.checkbox(&format!("unset.{name}"), &format!("Remove the stored {name}"), false)) }
            @let shown = format!("shown.{name}");
            input type="hidden" name=(shown) value=(fields.value(&shown, value));
        }
        p.muted { "What you change here applies to all nodes at once, and overrides their files." }
    };

    let title = format!("Change the settings of {}", visit.query("section"));
    let page = FormPage {
        section: Some(Section::Admin),
        title,
        body,
        submit: Submit::Primary("Save"),
        back: CONFIGURATION.path,
    };
    Ok(page.render(visit, fields))
}

pub(crate) async fn change(visit: &Visit, form: &Form) -> Answer {
    let mut changes = ConfigChanges::default();
    for ConfigView { name, secret, .. } in selected(visit).await? {
        // Browsers end each line with CR LF.
        let [typed, shown] =
            [name.clone(), format!("shown.{name}")].map(|field| form.get(&field).replace('\r', ""));

        // A field that is as it was shown must not undo what somebody else has changed since.
        if form.is_checked(&format!("unset.{name}")) {
            changes.unset.push(name);
        } else if typed != if secret { "" } else { &shown } {
            changes.set.insert(name, typed);
        }
    }

    let stored = if changes.set.is_empty() && changes.unset.is_empty() {
        Ok(())
    } else {
        visit.post(ChangeConfig {}, form, &changes).await.map(drop)
    };
    Ok(match stored {
        Ok(()) => reply::redirect(CONFIGURATION.path),
        Err(problem) => {
            visit.show_refusal(&change_dialog(visit, Fields::refused(form, &problem)).await?, &problem)
        }
    })
}

/// The end of a setting's name says its unit.
#[must_use]
pub fn describe_value(name: &str, text: &str) -> String {
    match text {
        "" | "[]" | "{}" => return "none".to_owned(),
        "true" => return "yes".to_owned(),
        "false" => return "no".to_owned(),
        _ if text.contains('\n') => return count(text.lines().count(), "line"),
        _ => {}
    }

    let number = text.parse::<u64>().ok().filter(|number| *number > 0);
    let with_unit = number.and_then(|number| match name.rsplit(['_', '.']).next()? {
        "ms" => Some(duration::format(number)),
        "seconds" => Some(duration::format(number.checked_mul(1000)?)),
        "hours" => Some(duration::format(number.checked_mul(3_600_000)?)),
        "days" => Some(count(number as usize, "day")),
        "mib" => Some(size::format(number.checked_mul(1 << 20)?)),
        _ => None,
    });
    with_unit.unwrap_or_else(|| text.to_owned())
}
