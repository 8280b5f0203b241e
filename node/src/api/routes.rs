//! Passes each request to its handler, using the table of operations (openapi).
//!
//! Must not depend on what handlers do, nor contain any path or right itself.

use std::sync::Arc;
use std::time::Duration;

use domain::{Command, Refusal, Reply, settings};
use raft_store::{Space, Store};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use vault::Vault;
use warp::http::{HeaderValue, Method, StatusCode, header};
use warp::reply::Response;

use super::auth::{self, Caller};
use super::dto::Ready;
use super::openapi::{self, Access, FindError, Open};
use super::problem::{Code, Problem};
use super::request::Request;
use super::{Answer, hooks, json, json_bytes, now};
use crate::config;

/// How long to wait until this node has applied a change that is committed.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// What handlers work with.
pub struct Api {
    /// The replicated state.
    pub store: Store,
    /// Limits for requests.
    pub http: config::Http,
    /// Limits the memory used by webhook bodies being read: one permit for each byte.
    pub hook_room: Arc<Semaphore>,
    /// Limits the webhooks that are parsed at the same time.
    pub hook_readers: Arc<Semaphore>,
    /// Limits the memory used by the bodies of all other requests: one permit for each byte.
    pub body_room: Arc<Semaphore>,
    /// Limits of the queue.
    pub queue: config::Queue,
    /// Logs, artifacts and caches.
    pub storage: copies::ClusterStorage,
    /// Health of this node's actors.
    pub actors: actors::health::Board,
    /// Health of the cluster.
    pub health: crate::health::Monitor,
    /// Sends requests to other nodes.
    pub gateway: actors::gateway::Gateway,
    /// This node's attempts.
    pub runners: actors::runner::Runners,
    /// This node's certificates. Join tokens contain the fingerprint of the CA.
    pub identity: links::Identity,
    /// Seals secrets.
    pub vault: Vault,
    /// Checks the receivers of notifications, and sends test messages.
    pub notify: notify::Settings,
    /// Owns the tasks that feed streams.
    pub tasks: TaskTracker,
    /// Ends all streams when cancelled.
    pub shutdown: CancellationToken,
}

impl Api {
    /// Refuses requests that lead to new jobs while the queue is full. This limit is soft: jobs of a delivery
    /// or rerun are counted only once they exist. For submits, the state machine enforces it exactly.
    pub(super) fn admit(&self) -> Result<(), Problem> {
        self.has_room()?;
        let (open, limit) = (self.store.state().open_jobs, self.max_open_jobs());
        if open < limit { Ok(()) } else { Err(Refusal::QueueFull { open, limit }.into()) }
    }

    pub(super) fn max_open_jobs(&self) -> u32 {
        let agreed = self.store.state().agreed(&settings::MAX_OPEN_JOBS);
        agreed.map_or(self.queue.max_open_jobs, |agreed| agreed as u32)
    }

    /// Refuses a request if this node may have missed that its token was revoked.
    pub(crate) fn trusts_its_tokens(&self) -> Result<(), Problem> {
        if !self.health.is_leaderless_for(self.http.leaderless_reads()) {
            return Ok(());
        }
        let why = format!(
            "this node has had no leader for more than {} s (http.leaderless_reads_seconds), so it cannot tell \
             whether the token is still valid; ask another node, or see `troupe health`",
            self.http.leaderless_reads_seconds
        );
        Err(Problem::new(Code::Unavailable, why))
    }

    /// Refuses to seal a secret that the other nodes could not open.
    pub(super) fn may_seal(&self) -> Result<(), Problem> {
        let keys = self.vault.ids();
        // Without any key, sealing fails with its own message.
        if keys.is_empty() || actors::keys::may_seal(&self.store.state(), self.storage.parts().node, &keys) {
            return Ok(());
        }
        let why = "cannot store a secret: this node's secrets.key_file differs from that of the other nodes; \
                   use another node, and see `troupe health`";
        Err(Problem::new(Code::Conflict, why))
    }

    /// Refuses new work while this node's disk is nearly full, even if the leader has enough space.
    pub(super) fn has_room(&self) -> Result<(), Problem> {
        if self.store.space() == Space::Enough {
            return Ok(());
        }
        let why = "the disk of this node has too little free space for new work \
                   (raft.min_free_mib); nothing was changed";
        Err(Problem::new(Code::NoSpace, why))
    }

    /// Proposes a command on behalf of the caller.
    pub(super) async fn propose(&self, caller: &Caller, command: Command) -> Result<Reply, Problem> {
        Ok(self.store.on_behalf_of(&caller.bearer).propose(command).await?.reply)
    }

    /// Proposes a change and waits until this node has applied it, so that the caller can read it
    /// here at once. The change is committed by then, so a node that is too far behind reports success too.
    pub(crate) async fn change(&self, caller: &Caller, command: Command) -> Result<Reply, Problem> {
        let committed = self.store.on_behalf_of(&caller.bearer).propose(command).await?;
        let mut applied = self.store.applied();
        let seen = applied.wait_for(|index| *index >= committed.index);
        if tokio::time::timeout(APPLY_TIMEOUT, seen).await.is_err() {
            tracing::warn!(
                index = committed.index,
                "timed out waiting for this node to apply a committed change"
            );
        }
        Ok(committed.reply)
    }
}

pub(crate) async fn route(api: &Arc<Api>, mut request: Request) -> Answer {
    let is_repo = |name: &str| name.parse().is_ok_and(|name| api.store.state().find_repo(&name).is_some());
    let operation = match openapi::find(&request.method, &request.segments, is_repo) {
        Ok((operation, captured)) => {
            request.captured = captured;
            operation
        }
        Err(FindError::Path) => {
            let path: String = request.segments.join("/").chars().take(80).collect();
            let detail = format!("this API has no path /{path}; GET /v1/openapi.json lists all paths");
            return Err(Problem::new(Code::NoRoute, detail));
        }
        Err(FindError::Method(allowed)) => return Ok(no_method(&request.method, &allowed.join(", "))),
    };
    match operation.access {
        Access::Open(open) => {
            request.check_query(&operation.query_names())?;
            answer_open(api, open, &mut request).await
        }
        Access::Token(right, handler) => {
            let caller = auth::check(&api.store.state(), &request, right, operation.id, now())?;
            if !operation.is_about_health {
                api.trusts_its_tokens()?;
            }
            request.check_query(&operation.query_names())?;
            handler(api, &caller, &mut request).await.map(unbuffered)
        }
    }
}

/// Tells nginx to pass events on at once. By default, it collects them.
fn unbuffered(mut response: Response) -> Response {
    if response.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind == "text/event-stream") {
        response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    }
    response
}

async fn answer_open(api: &Api, open: Open, request: &mut Request) -> Answer {
    match open {
        Open::Health => Ok(healthy()),
        Open::Ready => ready(api),
        Open::Description => Ok(json_bytes(StatusCode::OK, openapi::document())),
        Open::Hook => hooks::receive(api, request).await,
    }
}

fn no_method(method: &Method, allowed: &str) -> Response {
    let detail = format!("this path does not support {method}, only {allowed}");
    let mut response = Problem::new(Code::MethodNotAllowed, detail).into_response();
    if let Ok(value) = HeaderValue::from_str(allowed) {
        response.headers_mut().insert(header::ALLOW, value);
    }
    response
}

fn healthy() -> Response {
    let mut response = Response::new("ok\n".into());
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, plain);
    response
}

/// The node is ready if it belongs to a cluster, knows a leader, its actors are running, and it can work.
fn ready(api: &Api) -> Answer {
    if let Some(why) = api.store.quarantine() {
        return Err(Problem::new(Code::Unavailable, why));
    }
    if api.store.live_leader().is_none() || api.store.state().cluster.is_none() {
        return Err(Problem::new(Code::Unavailable, "this node does not know a leader"));
    }
    if let Some(trouble) = api.actors.trouble() {
        return Err(Problem::new(Code::Unavailable, format!("an actor of this node is failing: {trouble}")));
    }
    if let Some(obstacle) = api.health.obstacles().first() {
        return Err(Problem::new(Code::Unavailable, format!("this node takes no work: {obstacle}")));
    }
    json(StatusCode::OK, &Ready { ready: true })
}
