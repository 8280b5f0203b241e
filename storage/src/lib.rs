//! What jobs produce, on this node's disk: logs, artifacts, caches, and the blobs that hold the files of both.
//!
//! Must not depend on actors, containers or the replicated state.

pub mod artifacts;
pub mod blobs;
pub mod caches;
pub mod logs;
