//! The copies of logs, artifacts and caches as the API shows them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Statistics of the cluster's blobs. A sealed log or a cache is one blob, and an artifact is two.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, JsonSchema)]
pub struct StorageView {
    /// The cluster's value of `storage.replicas`.
    pub replicas: u8,
    /// True if this node moves blobs to an object store.
    pub bucket: bool,
    /// Number of blobs in use.
    pub blobs: u64,
    /// Total size of the blobs in bytes, counting one copy of each.
    pub bytes: u64,
    /// Blobs that can be read, but have too few copies or are not in the object store yet.
    pub under_replicated: u64,
    /// Blobs whose copies are all on lost nodes, or gone.
    pub unavailable: u64,
    /// Logs of ended attempts that a node has yet to seal.
    pub unsealed_logs: u64,
    /// Finished runs that have left the peers' memory.
    pub old_runs: u64,
    /// Segments of those runs that this node's index lacks.
    pub unindexed_segments: u64,
}

/// Counts the data that depends on one node. Copies on lost nodes do not count.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, JsonSchema)]
pub struct NodeStorageView {
    /// Logs that only this node has.
    pub logs: u64,
    /// Artifacts that only this node has.
    pub artifacts: u64,
    /// Caches that only this node has.
    pub caches: u64,
    /// Statements about artifacts that only this node has.
    pub statements: u64,
    /// Blobs and logs that still have to be copied to other nodes. The number falls to 0 while the node
    /// drains.
    pub to_copy: u64,
}

/// Logs, artifacts and caches of which no copy is left.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct LostOutputView {
    /// Number of logs.
    pub logs: u64,
    /// Number of artifacts.
    pub artifacts: u64,
    /// Number of caches.
    pub caches: u64,
    /// Number of statements about artifacts.
    pub statements: u64,
    /// Number of old runs.
    pub runs: u64,
    /// The logs and artifacts, newest first. The API lists at most 1,000, and none of runs that have left memory.
    pub items: Vec<LostItem>,
}

/// A log or an artifact of which no copy is left.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct LostItem {
    /// ID of the attempt that produced the log or artifact: `RUN.INDEX/NUMBER`.
    pub attempt: String,
    /// The artifact's name, which is empty for the files of `x-troupe.artifacts`. Null for a log.
    pub artifact: Option<String>,
}

impl LostOutputView {
    /// Counts all lost output, and lists the newest `limit` logs and artifacts.
    #[must_use]
    pub fn new(lost: &cluster_state::LostOutput, limit: usize) -> Self {
        let logs = lost.logs.iter().map(|id| (*id, None));
        let mut all: Vec<_> = logs.chain(lost.artifacts.iter().map(|(id, name)| (*id, Some(name)))).collect();
        all.sort_by_key(|(id, name)| (std::cmp::Reverse(*id), *name));
        let item = |(id, name): (domain::AttemptId, Option<&String>)| LostItem {
            attempt: id.to_string(),
            artifact: name.cloned(),
        };
        Self {
            logs: lost.logs.len() as u64 + lost.history.logs,
            artifacts: lost.artifacts.len() as u64 + lost.history.artifacts,
            runs: lost.history.runs,
            caches: lost.caches,
            statements: lost.statements,
            items: all.into_iter().take(limit).map(item).collect(),
        }
    }
}
