//! The audit log, with the filters of the API.

use api::Problem;
use api::dto::AuditView;
use api::dto::stored_settings::{SettingAction, SettingChangeView};
use api::operations::audit::ListAudit;
use common::text::{count, shorten};
use maud::{Markup, html};

use super::AUDIT;
use crate::forms::{filter, paging};
use crate::html::widgets::empty;
use crate::html::{Page, Status};
use crate::settings::fields::display;
use crate::visit::{FIRST_TOKEN, FIRST_TOKEN_SHOWN, Visit, non_empty};

/// The API has the whole values.
const MAX_VALUE_CHARS: usize = 300;

pub(crate) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let filters = ["actor", "repo", "action"].map(|name| (name, visit.query(name)));
    let [actor, repo, action] = filters.map(|(_, value)| non_empty(value));
    let actor = actor.map(|typed| stored_actor(visit, typed));
    let cursor = non_empty(visit.query("cursor"));
    let found = visit.get(ListAudit { actor, repo, action, cursor, limit: Some(100), since: None }).await?;
    let rows = html! { @for record in &found.items { (row(visit, record)) } };
    let if_empty = match found.next {
        Some(_) => "No match in this part of the log. Older records may match.",
        None => "No record matches.",
    };
    Ok(AUDIT.page(html! {
        form.filters role="search" {
            (filter(visit, "actor", "Actor")) (filter(visit, "repo", "Repository")) (filter(visit, "action", "Action"))
            button { "Filter" }
        }
        div.card { @if found.items.is_empty() { (empty(if_empty)) } @else { ul.rows #audit { (rows) } } }
        (paging(visit, AUDIT.path, &filters, found.next.as_deref()))
    }))
}

/// The header names a token's holder otherwise than the log does.
fn stored_actor(visit: &Visit, typed: String) -> String {
    let queries = visit.queries();
    if typed == FIRST_TOKEN_SHOWN {
        format!("token:{FIRST_TOKEN}")
    } else if !queries.is_person() && queries.viewer_name() == Some(&typed) {
        format!("token:{typed}")
    } else {
        typed
    }
}

fn row(visit: &Visit, record: &AuditView) -> Markup {
    html! {
        li.row {
            div.grow {
                strong { @if record.actor.is_empty() { "unknown" } (record.actor) }
                " " span.tag { (record.action) } " " (record.repo.as_deref().unwrap_or_default())
                @if record.changes.is_empty() { " " (record.summary) }
                @for change in &record.changes { (describe_change(change)) }
                @if record.omitted_changes > 0 {
                    div.muted { "The record had no room for " (count(record.omitted_changes as usize, "changed setting")) "." }
                }
                @if let Some(reason) = &record.reason { div { (Status::Failed.pill_with(&record.result)) " " (reason) } }
            }
            div.end { (visit.time(record.at)) br; (record.address.as_deref().unwrap_or_default()) }
        }
    }
}

fn describe_change(change: &SettingChangeView) -> Markup {
    let show = |value| shorten(&display(value), MAX_VALUE_CHARS);
    let values = html! {
        ul.setting-changes {
            @for field in &change.fields {
                li {
                    (field.name) ": "
                    @match change.action {
                        SettingAction::Added => (show(&field.new)),
                        SettingAction::Removed => (show(&field.old)),
                        SettingAction::Changed => { del { (show(&field.old)) } " → " ins { (show(&field.new)) } },
                    }
                }
            }
            @for name in &change.secrets { li { (name) ": a new secret" } }
        }
    };
    let verb = match change.action {
        SettingAction::Changed => "Changed",
        SettingAction::Added => "Added",
        SettingAction::Removed => "Removed",
    };
    let title = html! { (verb) " " code { (change.key) } };
    html! {
        @if change.fields.is_empty() && change.secrets.is_empty() { div { (title) } }
        @else if change.action == SettingAction::Changed { div { (title) (values) } }
        @else { details { summary { (title) } (values) } }
    }
}
