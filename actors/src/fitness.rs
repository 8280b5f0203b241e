//! Tells whether this node is fit to run jobs. An unfit node offers no slots, starts no job, and reports why.

use std::fmt;
use std::sync::Arc;

use domain::{Capability, KeyId, Release};
use serde::{Deserialize, Serialize};

/// What hinders a node's work. Sent between nodes, so variants are only appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    DiskFull,
    /// The node lacks this key, and so cannot open the secrets of jobs.
    MissingKey(KeyId),
    /// The firewall rules for jobs cannot be set, for this reason.
    Firewall(String),
    /// The node's driver has failed, or its host has no room. Holds the reason. Since release 0.4.
    Driver(String),
    /// Names the folders of earlier jobs that stay on the driver's host. The node still works. Since release
    /// 0.5.
    Leftovers(String),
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
            Self::Leftovers(folders) => write!(f, "its host cannot delete what jobs have left in {folders}"),
        }
    }
}

impl Obstacle {
    /// Returns whether the node takes no jobs because of this obstacle.
    #[must_use]
    pub fn makes_unfit(&self) -> bool {
        !matches!(self, Self::Leftovers(_))
    }

    /// Returns advice that tells an operator how to fix the problem.
    #[must_use]
    pub fn advice(&self) -> &'static str {
        match self {
            Self::DiskFull => "free space or inodes on the disk of its data directory, and on Docker's",
            Self::MissingKey(_) => "give it the key file of the other nodes; it needs no restart",
            Self::Driver(_) => {
                "check that its machine is on, can be reached and has free disk space; `troupe driver test` on the node tries it"
            }
            Self::Leftovers(_) => {
                "delete that as root on the host; in jobs, give `docker run` the option --user"
            }
            Self::Firewall(_) => {
                "run `troupe doctor` on its machine; if that lacks iptables, install it, or set runner.reachable = [\"*\"] \
                 to let jobs reach everything"
            }
        }
    }
}

/// A callback that lists this node's present obstacles. The default lists none.
#[derive(Clone)]
pub struct Fitness(Arc<dyn Fn() -> Vec<Obstacle> + Send + Sync>);

impl Fitness {
    /// `obstacles` is called for each heartbeat and each start of a job, and must not block.
    pub fn new(obstacles: impl Fn() -> Vec<Obstacle> + Send + Sync + 'static) -> Self {
        Self(Arc::new(obstacles))
    }

    /// Adds a check, which must not block either. A full disk is listed first, and only once.
    #[must_use]
    pub fn with_check(self, check: impl Fn() -> Option<Obstacle> + Send + Sync + 'static) -> Self {
        Self::new(move || {
            let mut obstacles = self.all_obstacles();
            obstacles.extend(check());

            // The sort is stable, and `false` comes first.
            obstacles.sort_by_key(|obstacle| *obstacle != Obstacle::DiskFull);
            obstacles.dedup();
            obstacles
        })
    }

    /// Returns why the node takes no jobs.
    #[must_use]
    pub fn obstacles(&self) -> Vec<Obstacle> {
        self.all_obstacles().into_iter().filter(Obstacle::makes_unfit).collect()
    }

    /// Returns the obstacles for the node's health report. `release` is the one that the cluster has agreed
    /// on. In an older release, the report has only the obstacles that make the node unfit, because older
    /// peers can decode no others.
    #[must_use]
    pub fn report(&self, release: Release) -> Vec<Obstacle> {
        if release.has(Capability::TaskReports) { self.all_obstacles() } else { self.obstacles() }
    }

    fn all_obstacles(&self) -> Vec<Obstacle> {
        (self.0)()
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
