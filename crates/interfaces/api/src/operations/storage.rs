//! Reports the replication status of logs, artifacts and caches, and forgets lost ones.

use domain::NodeId;
use replication::ClusterStorage;

use crate::call::Call;
use crate::context::Context;
use crate::dto::{LostOutputView, NodeStorageView, StorageView};
use crate::endpoint::endpoint;
use crate::problem::{Code, OrProblem as _, Problem};
use crate::query::Queries;
pub use api_model::operations::storage::{ForgetLostOutput, GetLostOutput, GetNodeStorage, GetStorage};

/// An answer lists at most this many lost logs and artifacts.
const MAX_LOST_ITEMS: usize = 1000;

endpoint!(GetStorage => get_storage);

async fn get_storage(call: &Call<'_, GetStorage>) -> Result<StorageView, Problem> {
    count(call, |queries, storage| queries.storage_view(storage)).await
}

endpoint!(GetNodeStorage => get_node_storage);

async fn get_node_storage(call: &Call<'_, GetNodeStorage>) -> Result<NodeStorageView, Problem> {
    at_risk(call, call.path_node()?).await
}

pub(super) async fn at_risk(call: &Context<'_>, node: NodeId) -> Result<NodeStorageView, Problem> {
    count(call, move |queries, storage| queries.node_storage_view(storage, node)).await
}

endpoint!(GetLostOutput => get_lost_output);

async fn get_lost_output(call: &Call<'_, GetLostOutput>) -> Result<LostOutputView, Problem> {
    lost_output(call).await
}

endpoint!(ForgetLostOutput => forget_lost_output);

async fn forget_lost_output(call: &Call<'_, ForgetLostOutput>) -> Result<LostOutputView, Problem> {
    let lost = lost_output(call).await?;
    call.commit(state_machine::ForgetLostOutput.into()).await?;
    Ok(lost)
}

async fn lost_output(call: &Context<'_>) -> Result<LostOutputView, Problem> {
    // An operator uses this list to decide what to forget, so it must be current.
    call.api.store.linearizable().await.or_problem()?;
    Box::pin(call.api.storage.look_for_lost_objects()).await.map_err(|error| {
        Problem::new(Code::Unavailable, format!("cannot check whether the bucket has what is lost: {error}"))
    })?;
    count(call, |queries, _| queries.lost_output_view(MAX_LOST_ITEMS)).await
}

/// Runs `count` on a blocking thread, because it visits every blob and must not delay other requests.
async fn count<T: Send + 'static>(
    call: &Context<'_>,
    count: impl FnOnce(&Queries, &ClusterStorage) -> T + Send + 'static,
) -> Result<T, Problem> {
    let storage = call.api.storage.clone();
    let queries = call.queries();
    let counted = traced::spawn_blocking(move || count(&queries, &storage)).await;
    counted.map_err(Problem::internal)
}
