//! Tells load balancers and supervisors whether this node is alive and ready.

use warp::reply::Response;

use crate::declaration::{Media, Raw, operation};
use crate::problem::{Code, Problem};
use crate::request::Request;
use crate::response::PLAIN_TEXT;
use crate::services::Api;
use crate::{dto, response};

/// Begins the answer of a node that is a working member, but cannot run jobs.
pub const TAKES_NO_WORK: &str = "this node takes no work";

operation! {
    /// Check that the process is alive
    Health: GET "/healthz",
    access: Anyone,
    tag: "cluster",
    answer: Raw as [Media::Text(PLAIN_TEXT)] { 200 => "The process is alive." },
    handler: health,
}

async fn health(_: &Api, _: &mut Request) -> Result<Raw, Problem> {
    Ok(Raw(response::with_content_type(Response::new("ok\n".into()), PLAIN_TEXT)))
}

operation! {
    /// Check that the node is ready
    Ready: GET "/readyz",
    access: Anyone,
    tag: "cluster",
    answer: dto::Ready {
        200 => "The node belongs to a cluster and knows a leader, its log is complete, its actors are \
                running, and it can work.",
    },
    errors: [Unavailable],
    handler: ready,
}

async fn ready(api: &Api, _: &mut Request) -> Result<dto::Ready, Problem> {
    if let Some(why) = api.store.quarantine() {
        return Err(Problem::new(Code::Unavailable, why));
    }
    if api.store.live_leader().is_none() || api.queries(None).cluster_id().is_none() {
        return Err(Problem::new(Code::Unavailable, "this node does not know a leader"));
    }
    if let Some(trouble) = api.actors.worst_problem() {
        return Err(Problem::new(Code::Unavailable, format!("an actor of this node is failing: {trouble}")));
    }
    if let Some(obstacle) = api.health.obstacles().first() {
        return Err(Problem::new(Code::Unavailable, format!("{TAKES_NO_WORK}: {obstacle}")));
    }
    Ok(dto::Ready { ready: true })
}
