//! The node list, and the page of a single node with its attempts.

use api::Problem;
use api::dto::NodeView;
use api::health::Condition;
use api::query::{Queries, RunQueries};
use common::size;
use domain::{AttemptId, Node, NodeId, Right, Subject};
use maud::{Markup, html};

use crate::actions;
use crate::fragments::{job_name, job_status, outcome_status, run_link};
use crate::html::widgets::{card, fact, message, slots, table, table_card, tags, tags_or};
use crate::html::{Page, Section, Status};
use crate::visit::Visit;

const MAX_FINISHED_ATTEMPTS: usize = 25;

fn leader(visit: &Visit) -> Option<NodeId> {
    visit.api.store.live_leader()
}

fn by_name(queries: &Queries) -> Vec<(NodeId, &Node)> {
    let mut nodes: Vec<_> = queries.nodes().map(|(id, node)| (*id, node)).collect();
    nodes.sort_by_key(|(_, node)| &node.name);
    nodes
}

fn pills(visit: &Visit, id: NodeId, node: &Node, condition: Option<&Condition>) -> Markup {
    let view = visit.queries().node_view(id, node, condition);
    let state = view.state_name();
    let status = match state {
        "lost" => Status::Lost,
        "unreachable" | "unfit" => Status::Failed,
        "ready" => Status::Succeeded,
        _ => Status::Held,
    };

    html! {
        (status.pill_with(&(state[..1].to_uppercase() + &state[1..])))
        @if leader(visit) == Some(id) && !view.unreachable { " " (Status::Running.pill_with("Leader")) }
        @if visit.queries().is_worker(id) { " " (tags(["worker"].into_iter())) }
    }
}

/// Formats the slots, CPUs and memory that jobs have reserved on a node.
fn reservations(queries: &Queries, id: NodeId, node: &Node) -> (Markup, String, String) {
    let (used, busy) = queries.node_usage(id);
    let all = node.capacity.resources;
    let cpus = |millis| f64::from(millis) / 1000.0;
    let memory = |mib| size::format(u64::from(mib) << 20);
    (
        slots(busy, node.capacity.slots),
        format!("{} of {}", cpus(used.cpu_millis), cpus(all.cpu_millis)),
        format!("{} of {}", memory(used.memory_mib), memory(all.memory_mib)),
    )
}

/// Renders nothing unless a pool follows the demand.
pub(super) async fn pools(visit: &Visit) -> Result<Markup, Problem> {
    let queries = visit.queries();
    if queries.pools().next().is_none() {
        return Ok(html! {});
    }
    let absences = visit.api.unavailable_nodes().await;
    let rows = html! {
        @for pool in queries.scan(move |queries| queries.pool_views(&absences)).await? {
            tr {
                @for cell in pool.clone().into_row() { td { (cell) } }
                td { @if let Some((at, why)) = pool.failed_at.zip(pool.failure) { (visit.time(at)) ": " (message(&why)) } }
            }
        }
    };
    let columns = ["Name", "Nodes", "Starting", "Wanted", "Unmet jobs", "Limits", "Provider", "Last failure"];
    Ok(card("Pools", table("Demand for pools", &columns, "", rows)))
}

/// The page for those who may see nothing of the cluster but its nodes.
pub(super) async fn list(visit: &Visit) -> Result<Page, Problem> {
    if visit.has_right(Right::Read, Subject::Cluster) {
        return crate::cluster::page(visit).await;
    }

    let body = html! { div.heading { h1 { "Nodes" } } (list_card(visit)) };
    Ok(Page::new(Section::Cluster, "Nodes", body).live())
}

pub(super) fn list_card(visit: &Visit) -> Markup {
    let queries = visit.queries();
    let conditions = visit.api.health.conditions();
    let rows = html! {
        @for (id, node) in by_name(&queries) {
            @let (slots, cpus, memory) = reservations(&queries, id, node);
            @let traits = queries.node_properties(id);
            tr {
                td.number { a.name href={ "/nodes/" (node.name) } { (node.name) } }
                td { (pills(visit, id, node, conditions.get(&id))) } td { (slots) } td.number { (cpus) } td { (memory) }
                td { (traits.pool) } td.prose { (tags(node.labels.iter())) } td { (tags(traits.taints.iter().map(String::as_str))) }
                td { (node.version) }
            }
        }
    };
    let columns =
        ["Name", "State", "Slots", "CPUs reserved", "Memory reserved", "Pool", "Labels", "Taints", "Version"];
    table_card("Nodes", &columns, "No node has registered yet.", rows)
}

pub(super) async fn page(visit: &Visit, name: &str) -> Result<Page, Problem> {
    let queries = visit.queries();
    let (id, node) = queries.node_named(name)?;
    let (finished, queries) = queries.runs(&visit.api).last_attempts_on(id, MAX_FINISHED_ATTEMPTS).await?;
    let running: Vec<_> = queries.jobs_on_node(id).map(|(id, job)| job.attempt_id(id)).collect();
    let (slots, cpus, memory) = reservations(&queries, id, node);
    let condition = visit.api.health.conditions().remove(&id);
    let view = queries.node_view(id, node, condition.as_ref());

    let body = html! {
        div.heading {
            h1 { (name) } (pills(visit, id, node, condition.as_ref()))
            (actions::node_buttons(visit, node))
        }
        @for obstacle in &view.obstacles { p.notice.failed { "This node takes no work: " (obstacle) "." } }
        dl.card.facts {
            (fact("Slots", slots)) (fact("CPUs reserved", cpus)) (fact("Memory reserved", memory))
            (fact("Labels", tags(node.labels.iter()))) (fact("Version", &node.version))
            (fact("Registered", visit.time(node.registered_at.0)))
            @if let Some(until) = node.drain_until { (fact("Drain deadline", visit.time(until.0))) }
            (fact("HTTP address", &node.http_addr))
            @if let Some(peer) = &view.linked_to { (fact("Linked to", html! { a.name href={ "/nodes/" (peer) } { (peer) } })) }
            @else { (fact("Cluster address", &node.cluster_addr)) }
        }
        (card("Placement", placement_facts(&view)))
        (attempts(visit, &queries, "Running attempts", &running))
        (attempts(visit, &queries, "Finished attempts", &finished))
    };
    Ok(Page::new(Section::Cluster, name, body).live())
}

fn placement_facts(node: &NodeView) -> Markup {
    let listed = |all: &[String]| tags_or(all, "none");
    html! {
        dl.facts {
            (fact("Pool", &node.pool)) (fact("Taints", listed(&node.taints))) (fact("Disk reserved", node.reserved_disk()))
            (fact("Devices", listed(&node.device_lines()))) (fact("Attributes", listed(&node.attribute_pairs())))
        }
    }
}

fn attempts(visit: &Visit, queries: &RunQueries, title: &str, ids: &[AttemptId]) -> Markup {
    let all = ids.iter().filter_map(|id| Some((id, queries.attempt(*id)?, queries.job(id.job)?)));
    let rows = html! {
        @for (id, attempt, job) in all {
            tr {
                td {
                    (attempt.outcome.map_or_else(|| job_status(queries, id.job, job), outcome_status).icon()) " "
                    a.name href={ "/jobs/" (id.job) "?attempt=" (id.number) } { (job_name(job)) }
                }
                td { (run_link(queries, id.job.run)) } td { (id.number) } td { (visit.time(attempt.placed_at.0)) }
                td { (visit.elapsed(attempt.placed_at, attempt.finished_at)) }
            }
        }
    };
    let if_empty = if queries.sees_everything() { "None." } else { "None of your repositories." };
    table_card(title, &["Job", "Run", "Attempt", "Started", "Duration"], if_empty, rows)
}
