//! The settings of the whole cluster: those that it stores, and those that only the nodes' files have.

use api::Problem;
use api::settings::Topic;
use common::text::count;
use common::{duration, size};
use domain::settings::Value;
use maud::{Markup, html};

use super::{CONFIGURATION, checklist, stored};
use crate::html::Page;
use crate::html::widgets::{card, message, table};
use crate::manual;
use crate::visit::Visit;

pub(crate) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let all = stored::read_all(visit).await?;
    let mail = html! {
        p.padded {
            @if visit.api.notify.mailer.is_some() { "This node has a mail server. " } @else { "This node has no mail server. " }
            "Its settings are " code { "mail.url" } " and " code { "mail.from" } "."
        }
        (file_note())
    };
    Ok(CONFIGURATION.page(html! {
        (checklist::render(visit, false))
        (stored::card("Notifications", "No rule covers the whole cluster.", Topic::NotificationRule, &all))
        div #mail { (card("Mail", mail)) }
        (file_card(visit, "Retention, storage and limits", ""))
        p.muted { "To keep all stored settings in git, run " code { "troupe settings export" } "." }
    }))
}

/// Shows this node's values of the cluster-wide settings whose names begin with `prefix`.
pub(super) fn file_card(visit: &Visit, title: &str, prefix: &str) -> Markup {
    let queries = visit.queries();
    let all = queries.configured_settings(visit.api.storage.parts().node).into_iter().flatten();
    let reference = manual::read("reference/settings.md").unwrap_or_default();
    let rows = html! {
        @for (name, value) in all.filter(|(name, _)| name.starts_with(prefix)) {
            tr {
                td { code { (name) } }
                td.long { (describe_value(name, value)) }
                td.prose.muted { (message(manual::describe_setting(&reference, name).unwrap_or_default())) }
            }
        }
    };
    card(title, html! { (table(title, &["Setting", "Value", "Meaning"], "", rows)) (file_note()) })
}

/// The end of a setting's name says its unit. Some numbers and empty tables are announced as text.
#[must_use]
pub fn describe_value(name: &str, value: &Value) -> String {
    let text = match value {
        Value::Number(number) => number.to_string(),
        Value::Flag(flag) => (if *flag { "yes" } else { "no" }).to_owned(),
        Value::Text(text) => text.clone(),
        Value::List(list) => list.join(", "),
    };
    if ["", "[]", "{}"].contains(&text.as_str()) {
        return "none".to_owned();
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
    with_unit.unwrap_or(text)
}

fn file_note() -> Markup {
    html! {
        p.more {
            "These live only in each node's configuration file, usually " code { "/etc/troupe/troupe.toml" }
            ". Change them on all peers, and restart one at a time."
        }
    }
}
