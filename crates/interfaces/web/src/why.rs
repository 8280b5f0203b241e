//! Explains on a queued job's page why the job is waiting.

use api::dto::{ExplanationView, WhyView};
use common::text::count;
use maud::{Markup, html};

use crate::html::text::capitalized;
use crate::html::widgets::{card, empty, fact};
use crate::visit::Visit;

/// Renders the job's queue position and the nodes that can or cannot take it. Empty unless the job is queued.
pub(super) fn cards(visit: &Visit, why: &WhyView) -> Markup {
    let Some(queue) = &why.queue else { return Markup::default() };
    let place = html! {
        dl.facts {
            (fact("Share", html! { a href="/queue" { (queue.describe_share()) } }))
            (fact("Position in its share", queue.position))
            @if let Some(at) = why.job.queued_at { (fact("Queued", visit.time(at))) }
            (fact("Due", queue.describe_due_time(visit.now)))
            @for (name, value) in why.job.placement_facts() { (fact(&capitalized(name), value)) }
            @if let Some(reason) = &why.last_attempt { (fact("Last attempt", reason)) }
        }
        @for one in &queue.order { p.more { (capitalized(&one.reason)) "." } }
        p.more { (ExplanationView::DUE_TIME_NOTE) }
    };
    html! { div #why .columns { (card("Place in the queue", place)) (card("Nodes", nodes(queue))) } }
}

fn nodes(queue: &ExplanationView) -> Markup {
    if queue.verdicts().next().is_none() {
        return empty("No node has registered yet.");
    }
    html! {
        ul.rows {
            @for (nodes, verdict) in queue.verdicts() {
                li.row {
                    div.grow {
                        @for (index, name) in nodes.names.iter().enumerate() {
                            @if index > 0 { ", " }
                            a.name href={ "/nodes/" (name) } { (name) }
                        }
                        @if nodes.count > nodes.names.len() { ", …" }
                        div.muted { (verdict) }
                    }
                    div.end { (count(nodes.count, "node")) }
                }
            }
        }
    }
}
