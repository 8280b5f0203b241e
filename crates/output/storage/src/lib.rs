//! Stores job output on this node's disk: logs, artifacts, caches, and the blobs that hold their contents.

pub mod artifacts;
pub mod blobs;
pub mod caches;
pub mod hashes;
pub mod kept_directories;
pub mod logs;
pub mod materials;
pub mod snapshots;
pub mod symlinks;
pub mod trash;
