//! The health report that a node sends to the others.

use domain::{NodeId, Timestamp};
use raft_store::StateHashes;
use serde::{Deserialize, Serialize};

use crate::fitness::Obstacle;

/// Sent between nodes since release 0.3, so the order of fields is fixed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkup {
    pub obstacles: Vec<Obstacle>,
    /// Why its log may lack entries that it has acknowledged.
    pub quarantine: Option<String>,
    /// What is wrong with its actors.
    pub actors: Option<String>,
    pub certificate_expires: Timestamp,
    pub ca_expires: Timestamp,
    pub https_expires: Option<Timestamp>,
    /// Hashes of its state. The last one is for its applied index.
    pub hashes: StateHashes,
    /// Whether it is the leader and a majority confirms that.
    pub leads: bool,
    /// If it leads, the members that it has not heard from.
    pub silent: Vec<NodeId>,
}
