//! Says how well logs, artifacts and caches are protected.

use indicatif::HumanBytes;
use serde::de::DeserializeOwned;

use super::client::escaped;
use super::{Client, Failure};
use crate::api::Code;
use crate::api::dto::{NodeStorageView, StorageView};

/// One line about all blobs.
pub(super) async fn summary(client: &Client) -> Result<Option<String>, Failure> {
    let Some(all) = if_known::<StorageView>(client, "/v1/storage").await? else { return Ok(None) };
    let mut line = format!("{}, {}", counted(all.blobs, "blob"), HumanBytes(all.bytes));
    for (count, state) in [(all.under_replicated, "under-replicated"), (all.unavailable, "unavailable")] {
        if count > 0 {
            line = format!("{line}, {count} {state}");
        }
    }
    Ok(Some(line))
}

pub(super) fn path_of_node(node: &str) -> String {
    format!("/v1/storage/nodes/{}", escaped(node))
}

pub(super) async fn of_node(client: &Client, node: &str) -> Result<NodeStorageView, Failure> {
    Ok(if_known(client, &path_of_node(node)).await?.unwrap_or_default())
}

/// Lists what only this node has. None if there is nothing.
pub(super) fn only_there(node: &NodeStorageView) -> Option<String> {
    counted_output(node.logs, node.artifacts, node.caches)
}

/// None if all are 0.
pub(super) fn counted_output(logs: u64, artifacts: u64, caches: u64) -> Option<String> {
    let kinds = [(logs, "log"), (artifacts, "artifact"), (caches, "cache")];
    let some = kinds.into_iter().filter(|(count, _)| *count > 0);
    some.map(|(count, noun)| counted(count, noun)).reduce(|list, next| format!("{list}, {next}"))
}

pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// None from a node of release 0.1, and about a member that has never registered.
async fn if_known<T: DeserializeOwned>(client: &Client, path: &str) -> Result<Option<T>, Failure> {
    match client.get(path).await {
        Err(Failure::Problem(problem)) if matches!(problem.code, Code::NoRoute | Code::NotFound) => Ok(None),
        answer => answer.map(Some),
    }
}
