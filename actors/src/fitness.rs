//! Tells whether this node is fit to run jobs. An unfit node offers no slots, starts no job, and reports why.

use std::fmt;
use std::sync::Arc;

use domain::KeyId;
use serde::{Deserialize, Serialize};

/// Why a node cannot work. Sent between nodes, so variants are only appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    DiskFull,
    MissingKey(KeyId),
    /// The firewall rules for jobs cannot be set, for this reason.
    Firewall(String),
    /// The node's driver has failed. Holds its error. Since release 0.4.
    Driver(String),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DiskFull => f.write_str("its disk has less free space than raft.min_free_mib"),
            Self::MissingKey(key) => {
                write!(f, "its secrets.key_file lacks the key {key}, which seals the cluster's secrets")
            }
            Self::Firewall(why) => write!(f, "it cannot set the firewall rules for jobs: {why}"),
            Self::Driver(why) => f.write_str(why),
        }
    }
}

impl Obstacle {
    /// Returns advice that tells an operator how to fix the problem.
    #[must_use]
    pub fn advice(&self) -> &'static str {
        match self {
            Self::DiskFull => "free space or inodes on the disk of its data directory, and on Docker's",
            Self::MissingKey(_) => "give it the key file of the other nodes; it needs no restart",
            Self::Driver(_) => {
                "check that its machine is on and can be reached; `troupe driver test` on the node tries it"
            }
            Self::Firewall(_) => {
                "install iptables on its machine, or set runner.reachable = [\"*\"] to let jobs reach everything"
            }
        }
    }
}

/// A callback that lists the reasons why this node cannot run jobs. The default lists none.
#[derive(Clone)]
pub struct Fitness(Arc<dyn Fn() -> Vec<Obstacle> + Send + Sync>);

impl Fitness {
    /// `obstacles` is called for each heartbeat and each start of a job, and must not block.
    pub fn new(obstacles: impl Fn() -> Vec<Obstacle> + Send + Sync + 'static) -> Self {
        Self(Arc::new(obstacles))
    }

    #[must_use]
    pub fn obstacles(&self) -> Vec<Obstacle> {
        self.0()
    }
}

impl Default for Fitness {
    fn default() -> Self {
        Self::new(Vec::new)
    }
}

impl fmt::Debug for Fitness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Fitness").field(&self.obstacles()).finish()
    }
}
