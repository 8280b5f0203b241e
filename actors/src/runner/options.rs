//! How a node runs attempts and cleans up after them.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use domain::{NodeProperties, NodeRegistration};

use crate::fitness::Fitness;

/// How this node runs attempts.
#[derive(Debug, Clone)]
pub struct Options {
    /// What this node tells the cluster about itself when it registers.
    pub facts: NodeRegistration,
    /// What this node announces after it has registered.
    pub traits: Arc<NodeProperties>,
    pub fitness: Fitness,
    /// Directory with one subdirectory per attempt.
    pub attempts: PathBuf,
    /// Time between two heartbeats to the leader.
    pub heartbeat: Duration,
    /// How long attempts may run after registration before the first heartbeat is answered. At most the lease
    /// that the leader grants (`queue::Options::lease`).
    pub first_lease: Duration,
    /// This node's lease ends at least this much earlier than the leader's record of it.
    pub margin: Duration,
    pub storage: replication::ClusterStorage,
    pub reaper: ReaperOptions,
}

/// The schedule of the reaper.
#[derive(Debug, Clone)]
pub struct ReaperOptions {
    /// Time between two sweeps. Must not be zero.
    pub every: Duration,
    /// Logs and blobs younger than this are kept. It must be longer than an attempt takes to store its
    /// artifacts, because nothing refers to them until all are stored.
    pub min_age: Duration,
}

impl Default for ReaperOptions {
    /// Sweeps every ten minutes and keeps what is younger than an hour.
    fn default() -> Self {
        Self { every: Duration::from_secs(600), min_age: Duration::from_secs(3600) }
    }
}
