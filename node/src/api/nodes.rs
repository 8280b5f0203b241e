//! Nodes and the state of the cluster.

use domain::{Command, NodeId, NodeName, Reply};
use warp::http::StatusCode;

use super::auth::Caller;
use super::dto::{ActorView, ClusterView, Drain, HealthView, NodeView};
use super::page::Page;
use super::problem::Problem;
use super::request::{self, Request};
use super::routes::Api;
use super::{Answer, json, now, unexpected};

/// Longest deadline for a drain, in seconds: 7 days.
const MAX_DEADLINE: u32 = 604_800;

pub(super) fn list(api: &Api) -> Answer {
    let (state, conditions) = (api.store.state(), api.health.conditions());
    let items: Vec<_> =
        state.nodes.iter().map(|(id, node)| NodeView::of(&state, *id, node, conditions.get(id))).collect();
    json(StatusCode::OK, &Page { items, next: None })
}

/// Finds the node in the path.
pub(super) fn find(api: &Api, request: &Request) -> Result<NodeId, Problem> {
    named(api, request.captured.get("node"))
}

/// Finds a node by name or id.
pub(super) fn named(api: &Api, text: &str) -> Result<NodeId, Problem> {
    let state = api.store.state();
    if let Some((id, _)) = state.nodes.iter().find(|(_, node)| node.name.as_str() == text) {
        return Ok(*id);
    }
    let missing = || Problem::not_found("node", &text);
    match text.parse::<NodeId>() {
        Ok(key) => state.nodes.get(&key).map(|_| key).ok_or_else(missing),
        Err(_) if text.parse::<NodeName>().is_ok() => Err(missing()),
        Err(error) => Err(Problem::invalid("node", format!("not a node's name, and {error}"))),
    }
}

pub(super) fn get(api: &Api, request: &Request) -> Answer {
    let key = find(api, request)?;
    let state = api.store.state();
    let node = state.nodes.get(&key).ok_or_else(|| Problem::not_found("node", &key))?;
    json(StatusCode::OK, &NodeView::of(&state, key, node, api.health.conditions().get(&key)))
}

pub(super) async fn drain(api: &Api, caller: &Caller, request: &mut Request) -> Answer {
    let node = find(api, request)?;
    let body = request.bytes(api.http.max_body_bytes, api.http.body_timeout()).await?;
    let asked: Drain = request::json(&body)?;
    let until = match asked.deadline_seconds {
        // Use the cluster's time, so that the deadline has already passed on every node that applies this.
        Some(0) => Some(api.store.state().now),
        Some(seconds) if seconds > MAX_DEADLINE => {
            return Err(Problem::invalid(
                "deadline_seconds",
                format!("{seconds} is out of range, expected 0 to {MAX_DEADLINE}"),
            ));
        }
        Some(seconds) => Some(now().plus_millis(u64::from(seconds) * 1000)),
        None => None,
    };
    match api.change(caller, Command::SetDrain { node, drain: asked.drain, until, life: None }).await? {
        Reply::Done => json(StatusCode::OK, &asked),
        Reply::Refused(refusal) => Err(refusal.into()),
        other => Err(unexpected(other)),
    }
}

/// The actors of this node, supervised ones first.
pub(super) fn actors(api: &Api) -> Answer {
    let runners = api.runners.statuses().into_iter().map(ActorView::from);
    let items: Vec<_> = api.actors.actors().into_iter().map(ActorView::from).chain(runners).collect();
    json(StatusCode::OK, &Page { items, next: None })
}

pub(super) fn cluster(api: &Api) -> Answer {
    let now = api.store.view().current();
    let (status, is_led) = (api.store.status(), api.store.live_leader().is_some());
    json(StatusCode::OK, &ClusterView::of((now.index, &now.state), &status, is_led))
}

pub(super) async fn health(api: &Api) -> Answer {
    json(StatusCode::OK, &HealthView::from_report(&*api.health.fresh().await))
}
