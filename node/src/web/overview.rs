//! The first page: the cluster at a glance. Every list is limited, so that the page stays small.

use std::time::Duration;

use domain::{Absences, ClusterState, RunId, Timestamp};
use maud::html;
use pages::widgets::{card, fact, more, slots};
use pages::{Page, Section};
use tokio::time::timeout;

use super::activity::Activity;
use super::parts::run_list;
use super::visit::Visit;
use super::{nodes, queue};
use crate::api::dto::TurnView;
use crate::api::{Problem, scan};

const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
const NODES: usize = 12;
const ROWS: usize = 6;

/// The newest runs that are open, or those that are finished.
fn runs(state: &ClusterState, open: bool) -> impl Iterator<Item = RunId> {
    state.runs.iter().rev().filter(move |(_, run)| run.outcome.is_none() == open).map(|(id, _)| *id)
}

pub(super) async fn page(visit: &Visit) -> Result<Page, Problem> {
    // A node that is cut off names its last leader for a few more seconds, so ask.
    let has_leader = matches!(timeout(LEADER_TIMEOUT, visit.api.store.linearizable()).await, Ok(Ok(_)));
    let absences = if has_leader { visit.api.absences().await } else { Absences::new() };
    let (state, now) = (visit.state(), visit.now);
    let (activity, under_way, [open, finished], turns) = scan(&state, move |state| {
        let newest = |open| runs(state, open).take(ROWS).collect::<Vec<_>>();
        let turns = TurnView::first(state, Timestamp(now), absences, ROWS);
        (Activity::of(state, now), runs(state, true).count(), [true, false].map(newest), turns)
    })
    .await?;
    let conditions = visit.api.health.conditions();
    let answers = |id| conditions.get(id).is_none_or(|condition| !condition.is_unreachable);
    let live: Vec<_> = state.nodes.iter().filter(|(id, node)| !node.lost && answers(*id)).collect();
    let busy: u64 = live.iter().map(|(id, _)| u64::from(state.used(**id).1)).sum();
    let total: u64 = live.iter().map(|(_, node)| u64::from(node.capacity.slots)).sum();
    let leader = nodes::leader(visit).filter(|_| has_leader).and_then(|id| state.member_name(id));
    let body = html! {
        div.heading { h1 { "Overview" } }
        dl.card.facts.large {
            (fact("Runs in progress", html! { a.name href="/runs?outcome=open" { (under_way) } }))
            (fact("Jobs queued", html! { a.name href="/queue" { (state.queue.len()) } }))
            (fact("Slots busy", format!("{busy} of {total}")))
            (fact("Nodes up", html! { a.name href="/nodes" { (live.len()) " of " (state.nodes.len()) } }))
            (fact("Leader", leader.map_or("none", |name| name.as_str())))
        }
        (card("Nodes", html! {
            ul.nodes {
                @for (id, node) in nodes::by_name(&state).into_iter().take(NODES) {
                    li {
                        div.actions { a.name href={ "/nodes/" (node.name) } { (node.name) } (nodes::pills(visit, id, node, conditions.get(&id))) }
                        (slots(state.used(id).1, node.capacity.slots))
                    }
                }
            }
            (more(state.nodes.len(), NODES))
        }))
        div.columns {
            (card("In progress", html! { (run_list(visit, &state, &open, "Nothing is running.")) (more(under_way, ROWS)) }))
            (card("Finished", run_list(visit, &state, &finished, "No run has finished yet.")))
        }
        div.columns { @for period in &activity { (period.draw()) } }
        (queue::queued(visit, &state, &turns))
    };
    Ok(Page::new(Section::Overview, "Overview", body).live())
}
