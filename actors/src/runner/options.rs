//! Options for running attempts and for cleaning up after them.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use domain::NodeProperties;
use secrets::Vault;
use state_machine::NodeRegistration;

use crate::fitness::Fitness;

#[derive(Debug, Clone)]
pub struct Options {
    /// What this node tells the cluster about itself when it registers.
    pub facts: NodeRegistration,
    /// The node's pool, attributes, taints, disk space and devices. Announced after registration.
    pub traits: Arc<NodeProperties>,
    /// Says why the node cannot take jobs at the moment.
    pub fitness: Fitness,
    /// The keys that this node announces. Empty on a worker.
    pub vault: Vault,
    /// Directory with one subdirectory per attempt.
    pub attempts: PathBuf,
    /// Time between two heartbeats to the leader.
    pub heartbeat: Duration,
    /// How long attempts may run after registration before the first heartbeat is answered. At most the lease
    /// that the leader grants (`queue::Options::lease`).
    pub first_lease: Duration,
    /// How long attempts without a mark may go on, counted from the start of the last
    /// lease.
    pub safe_job_time: Duration,
    /// Minimum safety margin: this node treats its lease as expired this much earlier than the leader does.
    pub margin: Duration,
    pub storage: replication::ClusterStorage,
    pub reaper: ReaperOptions,
}

/// Options for the task that removes the leftovers of ended attempts.
#[derive(Debug, Clone)]
pub struct ReaperOptions {
    /// Time between two sweeps. Must not be zero.
    pub every: Duration,
    /// Logs and blobs younger than this are kept. It must exceed the time that an attempt needs to store its
    /// artifacts, because their blobs are unreferenced until all of them are stored.
    pub min_age: Duration,
}

impl Default for ReaperOptions {
    fn default() -> Self {
        Self { every: Duration::from_secs(600), min_age: Duration::from_secs(3600) }
    }
}
