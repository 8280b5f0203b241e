//! Describes how well logs, artifacts and caches are replicated.

use common::text;
use serde::de::DeserializeOwned;

use super::{Client, Failure};
use api_model::Code;
use api_model::Operation;
use api_model::dto::NodeStorageView;
use api_model::operations::storage::{GetNodeStorage, GetStorage};

/// Returns a one-line summary of the cluster's blobs: count, total size, and any that lack copies.
pub(super) async fn summary(client: &Client) -> Result<Option<String>, Failure> {
    let Some(all) = fetch_optional(client, &GetStorage {}).await? else { return Ok(None) };
    let mut line =
        format!("{}, {}", text::count(all.blobs as usize, "blob"), common::size::format(all.bytes));
    for (count, state) in [(all.under_replicated, "under-replicated"), (all.unavailable, "unavailable")] {
        if count > 0 {
            line = format!("{line}, {count} {state}");
        }
    }
    if let Some(old) = describe_counts(&[(all.old_runs, "old run")]) {
        line = format!("{line}; {old}");
    }
    if let Some(lacking) = describe_counts(&[(all.unindexed_segments, "segment")]) {
        line = format!("{line}, {lacking} not indexed yet");
    }
    Ok(Some(line))
}

pub(super) async fn fetch_node(client: &Client, node: &str) -> Result<NodeStorageView, Failure> {
    Ok(fetch_optional(client, &GetNodeStorage { node: node.to_owned() }).await?.unwrap_or_default())
}

/// Counts the logs, artifacts and caches that exist only on this node, as text. `None` if there are none.
pub(super) fn describe_sole_copies(node: &NodeStorageView) -> Option<String> {
    describe_counts(&[
        (node.logs, "log"),
        (node.artifacts, "artifact"),
        (node.caches, "cache"),
        (node.statements, "statement"),
    ])
}

/// Formats the non-zero counts, such as "2 logs, 1 cache". Returns `None` if all counts are 0.
pub(super) fn describe_counts(kinds: &[(u64, &str)]) -> Option<String> {
    let some = kinds.iter().copied().filter(|(count, _)| *count > 0);
    some.map(|(count, noun)| text::count(count as usize, noun)).reduce(|list, next| format!("{list}, {next}"))
}

/// Calls a storage operation. Returns `None` if the node runs release 0.1, which lacks these operations, or
/// if the requested member has never registered.
async fn fetch_optional<O>(client: &Client, operation: &O) -> Result<Option<O::Answer>, Failure>
where
    O: Operation<Body = (), Answer: DeserializeOwned>,
{
    match client.get(operation).await {
        Err(Failure::Problem(problem)) if matches!(problem.code, Code::NoRoute | Code::NotFound) => Ok(None),
        answer => answer.map(Some),
    }
}
