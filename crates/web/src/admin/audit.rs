//! The audit log, with the filters of the API.

use api::Problem;
use api::dto::AuditView;
use api::operations::audit::ListAudit;
use maud::{Markup, html};

use super::AUDIT;
use crate::forms::{filter, paging};
use crate::html::widgets::table;
use crate::html::{Page, Status};
use crate::visit::{Visit, non_empty};

pub(crate) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let filters = ["actor", "repo", "action"].map(|name| (name, visit.query(name)));
    let [actor, repo, action] = filters.map(|(_, value)| non_empty(value));
    let cursor = non_empty(visit.query("cursor"));
    let found = visit.get(ListAudit { actor, repo, action, cursor, limit: Some(100), since: None }).await?;
    let rows = html! { @for record in &found.items { (row(visit, record)) } };
    let if_empty = match found.next {
        Some(_) => "No match in this part of the log. Older records may match.",
        None => "No record matches.",
    };
    let columns = ["Time", "Actor", "Action", "Repository", "Target", "Result", "Address"];
    Ok(AUDIT.page(html! {
        form.filters role="search" {
            (filter(visit, "actor", "Actor")) (filter(visit, "repo", "Repository")) (filter(visit, "action", "Action"))
            button { "Filter" }
        }
        div.card { (table("Audit records", &columns, if_empty, rows)) }
        (paging(visit, AUDIT.path, &filters, found.next.as_deref()))
    }))
}

fn row(visit: &Visit, record: &AuditView) -> Markup {
    html! {
        tr {
            td { (visit.time(record.at)) }
            td { @if record.actor.is_empty() { span.muted { "unknown" } } (record.actor) }
            td { code { (record.action) } }
            td { (record.repo.as_deref().unwrap_or_default()) }
            td.prose { (record.target) }
            td.prose {
                @if let Some(reason) = &record.reason { (Status::Failed.pill_with(&record.result)) " " (reason) }
                @else { (Status::Succeeded.pill_with(&record.result)) }
            }
            td { (record.address.as_deref().unwrap_or_default()) }
        }
    }
}
