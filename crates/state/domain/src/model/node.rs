//! The record of a node.

use serde::{Deserialize, Serialize};

use crate::{BootId, Capacity, Labels, NodeName, Timestamp};

/// Prefix of the label that names a node's zone.
const ZONE_LABEL_PREFIX: &str = "zone=";

/// A node as the state machine knows it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Node {
    /// Bound to the node id at the first registration.
    pub name: NodeName,
    /// Identifies the process that registered last. Changes whenever the node restarts.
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
    /// The drain deadline, at which the node stops its remaining jobs. None if they may finish, or if `drain`
    /// is false.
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
    /// The boot id of the process that is stopping.
    pub boot: BootId,
    /// The deadline at which the node stops its remaining jobs. None lets them finish.
    pub until: Option<Timestamp>,
}

impl Node {
    /// Returns whether the node refuses new placements.
    #[must_use]
    pub fn drains(&self) -> bool {
        self.drain || self.leave.is_some()
    }

    /// Returns whether the process has announced its stop, and leaves its jobs running for the next one.
    #[must_use]
    pub fn may_restart_with_jobs(&self) -> bool {
        self.leave.is_some_and(|leave| leave.until.is_none())
    }

    /// Returns whether the node has a drain deadline that has passed at `now`.
    #[must_use]
    pub fn is_past_drain_deadline(&self, now: Timestamp) -> bool {
        let untils = [self.drain_until, self.leave.and_then(|leave| leave.until)];
        untils.into_iter().flatten().any(|until| until <= now)
    }

    fn zone(&self) -> Option<&str> {
        self.labels.iter().find_map(|label| label.strip_prefix(ZONE_LABEL_PREFIX))
    }

    pub fn shares_zone(&self, other: &Self) -> bool {
        self.zone().is_some_and(|zone| other.zone() == Some(zone))
    }
}

/// What the cluster knows of a peer whose disk is too small, or has been.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DiskPressure {
    /// None once the pressure has ended.
    pub since: Option<Timestamp>,
    /// When an earlier release has last removed history to make room.
    pub shortened_at: Option<Timestamp>,
    /// In how many days the disk will be full, if that is soon.
    pub days_left: crate::SinceFormat<7, Option<u16>>,
}
