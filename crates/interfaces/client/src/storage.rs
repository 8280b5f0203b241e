//! Describes how well logs, artifacts and caches are replicated.

use common::text;

use super::{Client, Failure};
use api_model::dto::NodeStorageView;
use api_model::operations::storage::{GetNodeStorage, GetStorage};

/// Returns a one-line summary of the cluster's blobs: count, total size, and any that lack copies.
pub(super) async fn summary(client: &Client) -> Result<String, Failure> {
    let all = client.get(&GetStorage {}).await?;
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
    Ok(line)
}

pub(super) async fn fetch_node(client: &Client, node: &str) -> Result<NodeStorageView, Failure> {
    match client.get(&GetNodeStorage { node: node.to_owned() }).await {
        // The member has never registered.
        Err(failure) if failure.is_not_found() => Ok(NodeStorageView::default()),
        answer => answer,
    }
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
