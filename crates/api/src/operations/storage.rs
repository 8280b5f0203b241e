//! Reports the replication status of logs, artifacts and caches, and forgets lost ones.

use domain::NodeId;
use replication::ClusterStorage;

use crate::call::Call;
use crate::context::Context;
use crate::declaration::operation;
use crate::dto::{LostOutputView, NodeStorageView, StorageView};
use crate::problem::Problem;
use crate::query::Queries;

/// An answer lists at most this many lost logs and artifacts.
const MAX_LOST_ITEMS: usize = 1000;

operation! {
    /// Count the stored blobs, and those that lack copies
    GetStorage: GET "/v1/storage",
    access: Read,
    tag: "cluster",
    about_health: true,
    answer: StorageView { 200 => "The counts." },
    handler: get_storage,
}

async fn get_storage(call: &Call<'_, GetStorage>) -> Result<StorageView, Problem> {
    count(call, |queries, storage| queries.storage_view(storage)).await
}

operation! {
    /// Count the logs, artifacts and caches that would be lost with a node
    GetNodeStorage: GET "/v1/storage/nodes/{node}" { node: String },
    access: Read,
    tag: "cluster",
    answer: NodeStorageView { 200 => "The counts." },
    errors: [NotFound],
    handler: get_node_storage,
}

async fn get_node_storage(call: &Call<'_, GetNodeStorage>) -> Result<NodeStorageView, Problem> {
    at_risk(call, call.path_node()?).await
}

pub(super) async fn at_risk(call: &Context<'_>, node: NodeId) -> Result<NodeStorageView, Problem> {
    count(call, move |queries, storage| queries.node_storage_view(storage, node)).await
}

operation! {
    /// List the logs, artifacts and caches of which no member has a copy
    GetLostOutput: GET "/v1/storage/lost",
    access: Read,
    tag: "cluster",
    answer: LostOutputView { 200 => "What is lost." },
    errors: [Unavailable],
    handler: get_lost_output,
}

async fn get_lost_output(call: &Call<'_, GetLostOutput>) -> Result<LostOutputView, Problem> {
    lost_output(call).await
}

operation! {
    /// Forget the logs, artifacts and caches of which no member has a copy
    ///
    /// Their runs are kept, unless no member has those either. Data on a lost node is not forgotten until that node is removed.
    ForgetLostOutput: DELETE "/v1/storage/lost",
    access: Admin,
    tag: "cluster",
    answer: LostOutputView { 200 => "What was lost just before it was forgotten." },
    handler: forget_lost_output,
}

async fn forget_lost_output(call: &Call<'_, ForgetLostOutput>) -> Result<LostOutputView, Problem> {
    let lost = lost_output(call).await?;
    call.commit(domain::ForgetLostOutput.into()).await?;
    Ok(lost)
}

async fn lost_output(call: &Context<'_>) -> Result<LostOutputView, Problem> {
    // An operator uses this list to decide what to forget, so it must be current.
    call.api.store.linearizable().await?;
    count(call, |queries, _| queries.lost_output_view(MAX_LOST_ITEMS)).await
}

/// Runs `count` on a blocking thread, because it visits every blob and must not delay other requests.
async fn count<T: Send + 'static>(
    call: &Context<'_>,
    count: impl FnOnce(&Queries, &ClusterStorage) -> T + Send + 'static,
) -> Result<T, Problem> {
    let (storage, queries) = (call.api.storage.clone(), call.queries());
    let counted = storage::traced::spawn_blocking(move || count(&queries, &storage)).await;
    counted.map_err(Problem::internal)
}
