//! What a node tells the others about its own condition.

use domain::{NodeId, Timestamp};
use raft_store::StateHashes;
use serde::{Deserialize, Serialize};

use crate::fitness::Obstacle;

/// Travels between nodes, since release 0.3.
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
    /// The last entry is that of the index which it has applied.
    pub hashes: StateHashes,
    /// Whether it leads and a majority follows it.
    pub leads: bool,
    /// If it leads, the members that it has not heard from.
    pub silent: Vec<NodeId>,
}
