//! The HTTP API: webhooks, `/v1` and health checks. Any node answers every request; changes go through the
//! store to the leader.
//!
//! Must not depend on how jobs are placed or run.

mod artifacts;
pub(crate) mod auth;
mod backup;
mod caches;
mod deliveries;
mod dispatches;
pub mod dto;
mod environments;
mod events;
mod hooks;
mod jobs;
pub(crate) mod logs;
mod members;
mod nodes;
mod notifications;
mod openapi;
pub mod page;
mod policy;
mod problem;
mod queue;
mod registration;
mod repos;
pub(crate) mod request;
mod routes;
mod run_list;
pub(crate) mod runs;
mod secrets;
pub(crate) mod sessions;
mod storage;
mod tokens;
mod variables;

pub use hooks::{readers as hook_readers, room as hook_room};
pub use problem::{Code, Problem};
pub use routes::Api;
pub(crate) use routes::route;
pub(crate) use runs::new_run;

use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use domain::{ClusterState, Timestamp};
use serde::Serialize;
use tokio::sync::Semaphore;
use warp::http::{HeaderValue, StatusCode, header};
use warp::reply::Response;

pub(crate) type Answer = Result<Response, Problem>;

/// This node's clock.
pub(crate) fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    Timestamp(since.as_millis() as u64)
}

fn json(status: StatusCode, value: &impl Serialize) -> Answer {
    let body = serde_json::to_vec(value).map_err(internal)?;
    Ok(json_bytes(status, body))
}

/// A response with a body that is already JSON.
fn json_bytes(status: StatusCode, body: impl Into<bytes::Bytes>) -> Response {
    let mut response = Response::new(body.into().into());
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// Runs a search through whole tables away from the threads that answer requests.
pub(crate) async fn scan<T: Send + 'static>(
    state: &Arc<ClusterState>,
    search: impl FnOnce(&ClusterState) -> T + Send + 'static,
) -> Result<T, Problem> {
    // Strangers can ask for badges, and must not use up the threads that read logs.
    static AT_ONCE: Semaphore = Semaphore::const_new(2);
    let (state, permit) = (Arc::clone(state), AT_ONCE.acquire().await.map_err(internal)?);
    let search = move || {
        let _held = permit;
        Ok(search(&state))
    };
    ::storage::blobs::blocking(search).await.map_err(internal)
}

pub(crate) fn internal(error: impl Display) -> Problem {
    Problem::new(Code::Internal, error.to_string())
}

/// Resolves when a stream must be interrupted, because its token has ended or may have, or the node stops.
pub(crate) fn stream_interrupted(
    api: &Api,
    caller: &auth::Caller,
) -> impl Future<Output = ()> + Send + 'static {
    let (shutdown, store, token) = (api.shutdown.clone(), api.store.clone(), caller.token);
    let (health, patience) = (api.health.clone(), api.http.leaderless_reads());
    async move {
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = health.until_leaderless_for(patience) => {}
            () = auth::ended(store, token) => {}
        }
    }
}

/// Makes a stream `Sync`, which warp demands of a response body.
pub(crate) fn shareable<T>(
    stream: futures::stream::BoxStream<'static, T>,
) -> impl futures::Stream<Item = T> + Send + Sync {
    let mut stream = std::sync::Mutex::new(stream);
    futures::stream::poll_fn(move |context| {
        stream.get_mut().unwrap_or_else(std::sync::PoisonError::into_inner).as_mut().poll_next(context)
    })
}

/// The error for a log or artifact that cannot be read.
pub(crate) fn unavailable(error: std::io::Error) -> Problem {
    let is_gone = error.kind() == std::io::ErrorKind::NotFound;
    Problem::new(if is_gone { Code::NotFound } else { Code::OutputUnavailable }, error.to_string())
}

/// The error for a reply that is not the expected one.
fn unexpected(reply: domain::Reply) -> Problem {
    match reply {
        domain::Reply::Refused(refusal) => refusal.into(),
        other => Problem::new(Code::Internal, format!("unexpected reply from the state machine: {other:?}")),
    }
}
