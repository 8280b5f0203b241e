//! The part of the home page that summarizes the cluster. Every list has a length limit, so that the page stays small.

use std::time::Duration;

use api::Problem;
use api::query::{Condition, RunList, RunSearch};
use domain::RunId;
use maud::{Markup, html};
use tokio::time::timeout;

use crate::activity::Activity;
use crate::fragments::run_list;
use crate::html::widgets::{card, fact, omitted_count, slots};
use crate::nodes;
use crate::visit::Visit;

const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_NODES: usize = 12;
const MAX_ROWS: usize = 6;

/// Leaves out the runs that the page has `shown` already.
pub(super) async fn cards(visit: &Visit, shown: &[RunId]) -> Result<Markup, Problem> {
    // Check that the leader answers: a partitioned node still reports its last leader for a few seconds.
    let has_leader = matches!(timeout(LEADER_TIMEOUT, visit.api.store.linearizable()).await, Ok(Ok(_)));
    let search = RunSearch::newest(None, MAX_ROWS + shown.len()).with(Condition::Finished);
    let RunList { ids: mut finished, queries } = visit.runs().search_available(&[search]).await;
    let now = visit.now;
    let (activity, mut open, queued) = queries
        .scan(move |queries| {
            (Activity::from_state(queries, now), Vec::from_iter(queries.open_runs()), queries.queue_length())
        })
        .await?;
    let open_runs = open.len();
    open.retain(|id| !shown.contains(id));
    let other_open_runs = open.len();
    open.truncate(MAX_ROWS);
    finished.retain(|id| !shown.contains(id));
    finished.truncate(MAX_ROWS);
    let conditions = visit.api.health.conditions();
    let answers = |id| conditions.get(id).is_none_or(|condition| !condition.is_unreachable);
    let live: Vec<_> = queries.nodes().filter(|(id, node)| !node.lost && answers(*id)).collect();
    let busy: u64 = live.iter().map(|(id, _)| u64::from(queries.node_usage(**id).1)).sum();
    let total: u64 = live.iter().map(|(_, node)| u64::from(node.capacity.slots)).sum();
    let leader = nodes::leader(visit).filter(|_| has_leader).and_then(|id| queries.member_name(id));
    Ok(html! {
        dl.card.facts.large {
            (fact("Runs in progress", html! { a.name href="/runs?outcome=open" { (open_runs) } }))
            (fact("Jobs queued", html! { a.name href="/queue" { (queued) } }))
            (fact("Slots busy", format!("{busy} of {total}")))
            (fact("Nodes up", html! { a.name href="/nodes" { (live.len()) " of " (queries.nodes().count()) } }))
            (fact("Leader", leader.map_or("none", |name| name.as_str())))
        }
        (card("Nodes", html! {
            ul.nodes {
                @for (id, node) in nodes::by_name(&queries).into_iter().take(MAX_NODES) {
                    li {
                        div.actions { a.name href={ "/nodes/" (node.name) } { (node.name) } (nodes::pills(visit, id, node, conditions.get(&id))) }
                        (slots(queries.node_usage(id).1, node.capacity.slots))
                    }
                }
            }
            (omitted_count(queries.nodes().count(), MAX_NODES))
        }))
        div #runs.columns {
            @if !open.is_empty() { (card("In progress", html! { (run_list(visit, &queries, &open, "")) (omitted_count(other_open_runs, MAX_ROWS)) })) }
            @if !finished.is_empty() { (card("Finished", run_list(visit, &queries, &finished, ""))) }
        }
        div #activity.columns { @for period in activity.iter().filter(|period| period.has_jobs()) { (period.draw()) } }
    })
}
