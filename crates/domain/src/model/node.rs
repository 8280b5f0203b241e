//! The record of a node.

use serde::{Deserialize, Serialize};

use crate::{BootId, Capacity, Labels, NodeName, Timestamp};

/// A node as the state machine knows it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Node {
    /// Bound to the node id at the first registration.
    pub name: NodeName,
    /// The process that registered last. Every start of a node has a new id.
    pub boot: BootId,
    /// Address of the cluster port, `host:port`.
    pub cluster_addr: String,
    /// Address of the HTTP API, `host:port`.
    pub http_addr: String,
    pub labels: Labels,
    pub capacity: Capacity,
    /// The version of the node's binary.
    pub version: String,
    /// No new jobs are placed on the node until someone ends the drain.
    pub drain: bool,
    /// When the node ends the jobs that it still runs. None if it may finish them, or if `drain` is false.
    pub drain_until: Option<Timestamp>,
    /// Set if the current process is about to stop. No new jobs are placed until the node registers again.
    pub leave: Option<ShutdownDrain>,
    /// The lease expired. Nothing is placed on the node until it registers again.
    pub lost: bool,
    /// Time of the last registration.
    pub registered_at: Timestamp,
}

/// A drain requested by a process that is about to stop. It ends when the node starts again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ShutdownDrain {
    /// The process that stops.
    pub boot: BootId,
    /// When the node ends the jobs that it still runs. None lets them finish.
    pub until: Option<Timestamp>,
}

impl Node {
    /// Whether the node refuses new placements.
    #[must_use]
    pub fn drains(&self) -> bool {
        self.drain || self.leave.is_some()
    }

    /// Whether the node drains and the time for its running jobs is over.
    #[must_use]
    pub fn is_drained_by(&self, now: Timestamp) -> bool {
        let untils = [self.drain_until, self.leave.and_then(|leave| leave.until)];
        untils.into_iter().flatten().any(|until| until <= now)
    }
}
