//! Lists and drains nodes, and reports the cluster's state and health.

use clock::now;
use state_machine::Command;

use crate::call::Call;
use crate::conversions;
use crate::dto::{ActorView, ClusterView, Drain, HealthView, NodeView};
use crate::endpoint::endpoint;
use crate::page::Page;
use crate::problem::Problem;
pub use api_model::operations::nodes::{DrainNode, GetCluster, GetHealth, GetNode, ListActors, ListNodes};

/// Longest deadline for a drain, in seconds: 7 days.
const MAX_DEADLINE_SECONDS: u32 = 604_800;

endpoint!(ListNodes => list_nodes);

async fn list_nodes(call: &Call<'_, ListNodes>) -> Result<Page<NodeView>, Problem> {
    let queries = call.queries();
    let conditions = call.api.health.conditions();
    let items: Vec<_> =
        queries.nodes().map(|(id, node)| queries.node_view(*id, node, conditions.get(id))).collect();
    Ok(Page::complete(items))
}

endpoint!(GetNode => get_node);

async fn get_node(call: &Call<'_, GetNode>) -> Result<NodeView, Problem> {
    let id = call.path_node()?;
    let queries = call.queries();
    let node = queries.node(id).ok_or_else(|| Problem::not_found("node", &id))?;
    Ok(queries.node_view(id, node, call.api.health.conditions().get(&id)))
}

endpoint!(DrainNode => drain_node);

async fn drain_node(call: &mut Call<'_, DrainNode>) -> Result<Drain, Problem> {
    let node = call.path_node()?;
    let setting = call.body().await?;
    let until = match setting.deadline_seconds {
        // Use the cluster's time, so that the deadline has already passed on every node that applies this.
        Some(0) => Some(call.queries().cluster_time()),
        Some(seconds) if seconds > MAX_DEADLINE_SECONDS => {
            return Err(Problem::invalid(
                "deadline_seconds",
                format!("{seconds} is out of range, expected 0 to {MAX_DEADLINE_SECONDS}"),
            ));
        }
        Some(seconds) => Some(now().plus_millis(u64::from(seconds) * 1000)),
        None => None,
    };
    call.commit(Command::from(state_machine::SetDrain { node, drain: setting.drain, until, boot: None }))
        .await?;
    Ok(setting)
}

endpoint!(ListActors => list_actors);

async fn list_actors(call: &Call<'_, ListActors>) -> Result<Page<ActorView>, Problem> {
    let runners = call.api.runners.statuses().into_iter().map(conversions::runner_view);
    let items: Vec<_> =
        call.api.actors.actors().into_iter().map(conversions::actor_view).chain(runners).collect();
    Ok(Page::complete(items))
}

endpoint!(GetCluster => get_cluster);

async fn get_cluster(call: &Call<'_, GetCluster>) -> Result<ClusterView, Problem> {
    let (queries, index) = call.api.store.queries_with_index(call.caller.token);
    let status = call.api.store.status();
    let has_leader = call.api.store.live_leader().is_some();
    Ok(queries.cluster_view(index, &status, has_leader))
}

endpoint!(GetHealth => get_health);

async fn get_health(call: &Call<'_, GetHealth>) -> Result<HealthView, Problem> {
    Ok(conversions::health_view(&*call.api.health.fresh_report().await))
}
