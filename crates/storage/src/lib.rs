//! What jobs produce, on this node's disk: logs, artifacts, caches, and the blobs that hold the files of both.

pub mod artifacts;
pub mod blobs;
pub mod caches;
pub mod logs;
pub mod traced;
