//! Tells whether this node is fit to run jobs. An unfit node offers no slots, starts no job, and reports why.

use std::fmt;
use std::sync::Arc;

use common::tasks::Task;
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
    /// A proof of progress is overdue. Since release 0.6.
    Stalled {
        /// The name of the proof's task.
        proof: String,
        /// Whether the node cannot even end its running jobs.
        is_hung: bool,
    },
    /// An actor of a worker has stalled or keeps failing. Holds the problem. Since release 0.6.
    Actor(String),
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
            Self::Actor(problem) => write!(f, "an actor is failing: {problem}"),
            Self::Leftovers(folders) => write!(f, "its host cannot delete what jobs have left in {folders}"),
            Self::Stalled { proof, .. } => {
                write!(f, "it cannot {}", Task::from_name(proof).map_or("work", |task| task.rules().action))
            }
        }
    }
}

impl Obstacle {
    /// Returns whether the node takes no jobs because of this obstacle.
    #[must_use]
    pub fn makes_unfit(&self) -> bool {
        !matches!(self, Self::Leftovers(_))
    }

    /// Returns the overdue proof, if that is the obstacle.
    #[must_use]
    pub fn proof(&self) -> Option<Task> {
        match self {
            Self::Stalled { proof, .. } => Task::from_name(proof),
            _ => None,
        }
    }

    fn is_known_in(&self, release: Release) -> bool {
        match self {
            Self::Leftovers(_) => release.has(Capability::TaskReports),
            Self::Stalled { .. } | Self::Actor(_) => release.has(Capability::Proofs),
            _ => true,
        }
    }

    /// Returns advice that tells an operator how to fix the problem.
    #[must_use]
    pub fn advice(&self) -> &'static str {
        match self {
            Self::DiskFull => "free space or inodes on the disk of its data directory, and on Docker's",
            Self::MissingKey(_) => "give it the key file of the other nodes; it needs no restart",
            Self::Stalled { proof, .. } => {
                Task::from_name(proof).map_or("read the log of that node", |task| task.rules().advice)
            }
            Self::Actor(_) => "read the log of that node",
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
    pub fn with_check<I>(self, check: impl Fn() -> I + Send + Sync + 'static) -> Self
    where
        I: IntoIterator<Item = Obstacle>,
    {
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

    /// Returns whether the node must give up its running jobs, as if it had died.
    #[must_use]
    pub fn is_hung(&self) -> bool {
        self.all_obstacles()
            .iter()
            .any(|obstacle| matches!(obstacle, Obstacle::Stalled { is_hung: true, .. }))
    }

    /// Returns the obstacles for the node's health report. It has only those that the peers of `release`, on which
    /// the cluster has agreed, can decode.
    #[must_use]
    pub fn report(&self, release: Release) -> Vec<Obstacle> {
        self.all_obstacles().into_iter().filter(|obstacle| obstacle.is_known_in(release)).collect()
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
