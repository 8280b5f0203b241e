//! Checks what a node's disk contains after the node died. A random workload uses the real log and snapshots,
//! faults are injected below, and a model says which contents are allowed.
//!
//! Acknowledged changes must exist, everything found must have been written, and the order must be the same.

pub mod fault;
pub mod killing;
pub mod model;
pub mod op;
pub mod seen;
pub mod workload;

/// Log files are small, so that the workload creates and removes many.
pub const SIZES: raft_store::LogSizes = raft_store::LogSizes { segment: 32 << 10, cache: 16 << 10 };
