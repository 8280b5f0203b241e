//! Everything that waits, and why.

use domain::{ClusterState, JobId, JobState, Waits};
use maud::{Markup, html};
use pages::widgets::{card, empty, fact, more, table, tags};
use pages::{Page, Section};

use super::parts::{job_link, job_status, run_link, short_ref};
use super::visit::Visit;
use crate::api::dto::{DeliveryView, JobView, QueueView, TurnView};
use crate::api::{Problem, now, scan};

const ROWS: usize = 100;

pub(super) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let (absences, state) = (visit.api.absences().await, visit.state());
    let (queue, count, held) = scan(&state, |state| {
        let held = || state.jobs.iter().filter(|(_, job)| job.state == JobState::Held);
        let waits = Waits::new(state, now());
        let first = held().take(ROWS).map(|(id, job)| JobView::of(state, &waits, *id, job));
        (QueueView::of(state, now(), absences, ROWS), held().count(), first.collect::<Vec<_>>())
    })
    .await?;
    let held = html! { @for job in &held { (row(visit, &state, job, None)) } };
    let body = html! {
        div.heading { h1 { "Queue" } }
        dl.card.facts {
            (fact("Jobs queued", queue.queued)) (fact("Jobs held", count))
            (fact("Aging", queue.aging())) (fact("Preemptions", queue.preemptions()))
        }
        (scopes(&queue))
        (queued(visit, &state, &queue.next))
        (card("Held jobs", html! { (list(held, "No job is held.")) (more(count, ROWS)) }))
        (deliveries(visit, &state))
    };
    Ok(Page::new(Section::Queue, "Queue", body).live())
}

fn scopes(queue: &QueueView) -> Markup {
    let title = "Shares and limits";
    let rows =
        html! { @for cells in queue.scope_rows().take(ROWS) { tr { @for cell in cells { td { (cell) } } } } };
    let body = html! {
        (table(title, &QueueView::SCOPE_COLUMNS, "None.", rows)) (more(queue.scopes.len(), ROWS))
        p.more { "The share that uses the least for its weight goes next. Its jobs go in the order below." }
    };
    card(title, body)
}

/// The queued jobs that are due first.
pub(super) fn queued(visit: &Visit, state: &ClusterState, turns: &[TurnView]) -> Markup {
    let rows = html! { @for turn in turns { (row(visit, state, &turn.job, Some(turn))) } };
    let list = list(rows, "No job is waiting for a node.");
    card("Queued jobs", html! { (list) (more(state.queue.len(), turns.len())) })
}

fn list(rows: Markup, if_empty: &str) -> Markup {
    html! { @if rows.0.is_empty() { (empty(if_empty)) } @else { ol.rows { (rows) } } }
}

fn row(visit: &Visit, state: &ClusterState, view: &JobView, turn: Option<&TurnView>) -> Markup {
    let found = view.id.parse().ok().and_then(|id: JobId| Some((id, state.jobs.get(&id)?)));
    let Some((id, job)) = found else { return Markup::default() };
    html! {
        li.row id={ "job-" (id) } {
            (job_status(state, id, job).icon())
            div.grow {
                (job_link(id, job)) span.muted { " in " (run_link(state, id.run)) " " (tags(job.labels.iter())) }
                div.muted {
                    @if let Some(turn) = turn { "position " (turn.position) " in " (turn.share) " · " }
                    (view.reason.as_deref().unwrap_or("about to start"))
                }
            }
            div.end {
                @if turn.is_some() { (visit.elapsed(job.queued_at, job.finished_at)) }
                @if job.priority != 0 { div { "priority " (job.priority) } }
            }
        }
    }
}

fn deliveries(visit: &Visit, state: &ClusterState) -> Markup {
    let pending =
        state.pending_deliveries.iter().filter_map(|(id, ())| Some((*id, state.deliveries.get(id)?)));
    let rows = html! {
        @for (id, delivery) in pending.take(ROWS) {
            tr {
                td { @if let Some(repo) = state.repos.get(&delivery.repo) { a.name href={ "/repos/" (repo.name) } { (repo.name) } } }
                td { (delivery.event.kind.as_str()) " " (short_ref(&delivery.event.git_ref)) }
                td { (visit.time(delivery.accepted_at.0)) }
                td { (DeliveryView::of(state, id, delivery).reason) }
            }
        }
    };
    let (title, columns) = ("Pushes and other events", ["Repository", "Event", "Received", "Last error"]);
    let list = table(title, &columns, "No event is waiting for its workflow files.", rows);
    card(title, html! { (list) (more(state.pending_deliveries.len(), ROWS)) })
}
