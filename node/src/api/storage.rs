//! Shows how well logs, artifacts and caches are protected.

use copies::{AtRisk, ClusterStorage, Health};
use domain::{ClusterState, ForgetLostOutput, NodeId, Reply};
use warp::http::StatusCode;

use super::auth::Caller;
use super::dto::{LostOutputView, NodeStorageView, StorageView};
use super::problem::{Code, Problem};
use super::request::Request;
use super::routes::Api;
use super::{Answer, json, nodes, unexpected};

/// An answer lists at most this many lost logs and artifacts.
const MAX_LOST_ITEMS: usize = 1000;

pub(super) async fn get(api: &Api) -> Answer {
    let Health { blobs, bytes, under_replicated, unavailable, unsealed_logs } =
        count(api, ClusterStorage::health).await?;
    let state = api.store.state();
    let (replicas, bucket) = (api.storage.replicas(&state), api.storage.uses_bucket(&state));
    json(
        StatusCode::OK,
        &StorageView { replicas, bucket, blobs, bytes, under_replicated, unavailable, unsealed_logs },
    )
}

pub(super) async fn of_node(api: &Api, request: &Request) -> Answer {
    json(StatusCode::OK, &at_risk(api, nodes::find(api, request)?).await?)
}

pub(super) async fn at_risk(api: &Api, node: NodeId) -> Result<NodeStorageView, Problem> {
    let AtRisk { logs, artifacts, caches, to_copy } =
        count(api, move |storage, state| storage.at_risk(state, node)).await?;
    Ok(NodeStorageView { logs, artifacts, caches, to_copy })
}

pub(super) async fn lost(api: &Api) -> Answer {
    json(StatusCode::OK, &lost_output(api).await?)
}

pub(super) async fn forget_lost(api: &Api, caller: &Caller) -> Answer {
    let lost = lost_output(api).await?;
    match api.change(caller, ForgetLostOutput.into()).await? {
        Reply::Done => json(StatusCode::OK, &lost),
        other => Err(unexpected(other)),
    }
}

async fn lost_output(api: &Api) -> Result<LostOutputView, Problem> {
    // A person decides on this list what to give up, so it must not be an old one.
    api.store.linearizable().await?;
    count(api, |_, state| LostOutputView::new(&state.lost_output(), MAX_LOST_ITEMS)).await
}

/// Counting visits every blob, so it must not hold up other requests.
async fn count<T: Send + 'static>(
    api: &Api,
    count: impl FnOnce(&ClusterStorage, &ClusterState) -> T + Send + 'static,
) -> Result<T, Problem> {
    let (storage, state) = (api.storage.clone(), api.store.state());
    let counted = tokio::task::spawn_blocking(move || count(&storage, &state)).await;
    counted.map_err(|error| Problem::new(Code::Internal, error.to_string()))
}
