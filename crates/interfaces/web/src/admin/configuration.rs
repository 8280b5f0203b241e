//! The settings of the whole cluster: those that it stores, and those that only the nodes' files have.

use api::Problem;
use api::settings::Topic;
use maud::{Markup, html};

use super::{CONFIGURATION, checklist, stored};
use crate::html::Page;
use crate::html::widgets::{card, fact};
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
        (stored::card("Edition", "", Topic::Edition, &all))
        div #mail { (card("Mail", mail)) }
        (file_card(visit, "Retention, storage and limits", ""))
        p.muted { "To keep all stored settings in git, run " code { "troupe settings export" } "." }
    }))
}

/// Shows this node's values of the cluster-wide settings whose names begin with `prefix`.
pub(super) fn file_card(visit: &Visit, title: &str, prefix: &str) -> Markup {
    let queries = visit.queries();
    let all = queries.configured_settings(visit.api.storage.parts().node).into_iter().flatten();
    let facts = html! { @for (name, value) in all.filter(|(name, _)| name.starts_with(prefix)) { (fact(name, html! { code { (value) } })) } };
    card(title, html! { dl.facts { (facts) } (file_note()) })
}

fn file_note() -> Markup {
    html! {
        p.more {
            "These live only in each node's configuration file, usually " code { "/etc/troupe/troupe.toml" }
            ". Change them on all peers, and restart one at a time."
        }
    }
}
