//! The queue's page. It answers "when does my run start, and why not yet?".

use std::collections::{BTreeMap, BTreeSet};

use api::dto::{JobView, OrderView, QueueView, TurnView};
use api::query::RunQueries;
use api::{Problem, now};
use cluster_state::HoldReason;
use common::text::{count, relative, shorten};
use domain::{JobId, Timestamp};
use maud::{Markup, html};

use crate::actions;
use crate::fragments::{job_link, job_status, run_label, run_title, short_ref};
use crate::html::widgets::{card, empty, fact, message, omitted_count, table, tags};
use crate::html::{Page, Section};
use crate::visit::Visit;

const MAX_ROWS: usize = 100;
/// More than the largest matrix, so that one run does not hide all others.
const MAX_JOBS: usize = 300;
const MAX_JOBS_PER_RUN: usize = 20;
const MAX_REASONS_PER_RUN: usize = 3;
/// An estimate is no more exact than this.
const SOON_MS: u64 = 10_000;

struct WaitingJob<'a> {
    id: JobId,
    view: &'a JobView,
    /// None for a held job.
    turn: Option<&'a TurnView>,
}

impl<'a> WaitingJob<'a> {
    fn new(view: &'a JobView, turn: Option<&'a TurnView>) -> Option<Self> {
        Some(Self { id: view.id.parse().ok()?, view, turn })
    }

    fn reason(&self) -> &'a str {
        self.view.reason.as_deref().unwrap_or("about to start")
    }
}

pub(super) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let absences = visit.api.unavailable_nodes().await;
    let queries = visit.queries().open_work();
    let (starts, queue, held_count, held) = queries
        .scan(|queries| {
            let view = queries.job_view_builder(now());
            let mut held = queries.held_jobs();
            let first = Vec::from_iter(held.by_ref().take(MAX_JOBS).map(|(id, job)| view(*id, job)));
            let starts = queries.expected_starts(now(), &absences);
            (starts, queries.queue_view(now(), absences, MAX_JOBS), first.len() + held.count(), first)
        })
        .await?;
    let list = WaitingRuns { visit, queries: &queries, starts };
    let queued = queue.next.iter().filter_map(|turn| WaitingJob::new(&turn.job, Some(turn)));
    let held = held.iter().filter_map(|view| WaitingJob::new(view, None));
    let body = html! {
        div.heading { h1 { "Queue" } span.muted { (count(queue.queued, "job")) " queued" @if held_count > 0 { ", " (held_count) " more waiting" } } }
        @if queue.queued == 0 { div.card { (empty("No job is waiting for a node.")) } }
        @else { (card("Waiting for a node", list.render("queued", queued, queue.queued))) }
        div #held { @if held_count > 0 { (card("Waiting for a person, a timer or another job", list.render("held", held, held_count))) } }
        div #events { @if queries.pending_delivery_count() > 0 { (deliveries(visit, &queries)) } }
        (scopes(&queue))
    };
    Ok(Page::new(Section::Queue, "Queue", body).live())
}

fn scopes(queue: &QueueView) -> Markup {
    let title = "Shares and limits";
    let rows = html! { @for cells in queue.scope_rows().take(MAX_ROWS) { tr { @for cell in cells { td { (cell) } } } } };
    html! {
        details #shares.card.folded {
            summary { (title) }
            dl.facts { (fact("Aging", queue.aging())) (fact("Preemptions", queue.preemptions())) }
            (table(title, &QueueView::SCOPE_COLUMNS, "None.", rows)) (omitted_count(queue.scopes.len(), MAX_ROWS))
            p.more { "The share that uses the least for its weight goes next. Its jobs go in the order of their positions." }
        }
    }
}

struct WaitingRuns<'a> {
    visit: &'a Visit,
    queries: &'a RunQueries,
    starts: BTreeMap<JobId, Timestamp>,
}

impl WaitingRuns<'_> {
    /// Each run stands where its first job does.
    fn render<'j>(&self, kind: &str, jobs: impl Iterator<Item = WaitingJob<'j>>, total: usize) -> Markup {
        let mut runs = Vec::<Vec<WaitingJob<'_>>>::new();
        for job in jobs {
            match runs.iter_mut().find(|own| own[0].id.run == job.id.run) {
                Some(own) => own.push(job),
                None => runs.push(vec![job]),
            }
        }
        runs.truncate(MAX_ROWS);
        let omitted = total.saturating_sub(runs.iter().map(Vec::len).sum());
        html! {
            ol.rows { @for jobs in &runs { (self.row(kind, jobs).unwrap_or_default()) } }
            @if omitted > 0 { p.more { "and " (count(omitted, "more job")) } }
        }
    }

    fn row(&self, kind: &str, jobs: &[WaitingJob<'_>]) -> Option<Markup> {
        let Self { visit, queries, .. } = *self;
        let first = jobs.first()?;
        let id = first.id.run;
        let (run, first_job) = queries.run(id).zip(queries.job(first.id))?;
        let awaits_review = |job: &&WaitingJob<'_>| {
            job.turn.is_none() && queries.hold_reason(job.id) == Some(HoldReason::Review)
        };
        let reasons =
            BTreeSet::from_iter(jobs.iter().filter(|job| !awaits_review(job)).map(WaitingJob::reason));
        Some(html! {
            li.row.queued-run id={ (kind) "-" (id) } {
                (job_status(queries, first.id, first_job).icon())
                div.grow {
                    a.name href={ "/runs/" (id) } { (run_title(run)) }
                    span.muted { " " (run_label(queries, id, run)) }
                    @if let Some(at) = jobs.iter().filter_map(|job| self.starts.get(&job.id)).min() {
                        div { "Its next job should start " b { @if at.0 < visit.now + SOON_MS { "soon" } @else { (relative(at.0, visit.now)) } } }
                    }
                    @for reason in reasons.iter().take(MAX_REASONS_PER_RUN) { div.muted { (message(reason)) } }
                    @for job in jobs.iter().filter(awaits_review).take(MAX_REASONS_PER_RUN) {
                        div.muted { (shorten(&job.view.key, 60)) " waits for " a href={ "/jobs/" (job.id) "/approve" } { "approval" } }
                    }
                    details {
                        summary { @if jobs.len() == 1 { "Job " (shorten(&first.view.key, 60)) } @else { (count(jobs.len(), "job")) } @if let Some(turn) = first.turn { ", from position " (turn.position) " in " (turn.share) } }
                        ul { @for job in jobs.iter().take(MAX_JOBS_PER_RUN) { (self.job(job, reasons.len() > 1)) } }
                        (omitted_count(jobs.len(), MAX_JOBS_PER_RUN))
                    }
                }
                @if first.turn.is_some() {
                    div.end { div { "waited " (visit.elapsed(first_job.queued_at, first_job.finished_at)) } (actions::prioritize_button(queries, id)) }
                }
            }
        })
    }

    fn job(&self, waiting: &WaitingJob<'_>, shows_reason: bool) -> Markup {
        html! {
            @if let Some(job) = self.queries.job(waiting.id) {
                li {
                    (job_link(waiting.id, job)) " " (tags(job.labels.iter()))
                    span.muted {
                        @if let Some(turn) = waiting.turn { (OrderView::annotate(&format!("position {}", turn.position), &turn.order)) }
                        @if job.priority != 0 { " · priority " (job.priority) }
                        @if shows_reason { " · " (waiting.reason()) }
                    }
                }
            }
        }
    }
}

fn deliveries(visit: &Visit, queries: &RunQueries) -> Markup {
    let pending = queries.pending_deliveries();
    let rows = html! {
        @for (id, delivery) in pending.take(MAX_ROWS) {
            tr {
                td { @if let Some(repo) = queries.repo(delivery.repo) { a.name href={ "/repos/" (repo.name) } { (repo.name) } } }
                td { (delivery.event.kind.as_str()) " " (short_ref(&delivery.event.git_ref)) }
                td { (visit.time(delivery.accepted_at.0)) }
                td { (queries.delivery_view( id, delivery).reason) }
            }
        }
    };
    let title = "Pushes and other events";
    let columns = ["Repository", "Event", "Received", "Last error"];
    let list = table(title, &columns, "No event is waiting for its workflow files.", rows);
    card(title, html! { (list) (omitted_count(queries.pending_delivery_count(), MAX_ROWS)) })
}
