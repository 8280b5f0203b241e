//! Why a queued job waits, in one sentence.

use std::fmt;

use domain::{Labels, NodeName, Resources};

use super::ReachedLimit;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitReason {
    /// No node can receive jobs now.
    NoNode,
    /// No node suits the job, but a new worker of this pool would. `obstacle` says why none may come.
    NoWorker { pool: String, obstacle: Option<PoolObstacle> },
    /// The job asks for no special label, and all nodes with its labels have drivers.
    CommonLabels,
    /// The job is a fork's, and all matching nodes use their machines again.
    ReusedMachines,
    /// All matching nodes are workers of a release before this one.
    OlderWorkers { needed: domain::Release },
    /// The job has an allow-list that blocks, and no matching node can enforce it.
    NoNetworkGuard,
    /// No live node has all the labels.
    NoLabels { wanted: Labels },
    /// Not even a lost node has all the labels, so this job of a workflow will fail.
    MissingLabels { wanted: Labels, advice: crate::LabelAdvice },
    /// The required expression is false for all live nodes with the labels.
    NoMatch { expression: String },
    /// Every matching node has a taint that the job does not tolerate. `taint` is an example.
    Tainted { taint: String },
    /// Every matching node is in a pool that does not serve the job's repository. `pool` is an example.
    ClosedPool { pool: String },
    /// No matching node has enough CPUs and memory, even when idle.
    TooLarge { wanted: Resources },
    /// No matching node has enough disk space or devices, even when idle.
    Lacking { what: String },
    /// All suitable nodes are draining.
    Draining,
    /// A policy limit is reached. `scope` describes what is limited, such as "repository acme/web".
    Limit { limit: ReachedLimit, scope: String },
    /// The job has reserved this node, and waits for jobs there to end. It may start earlier on another node.
    Reserved { node: NodeName },
    /// All suitable nodes are full.
    Full,
    /// The nodes that have room are silent, in a cooldown or not offering their slots.
    Unavailable,
}

/// Why a pool may give a job no worker. The earlier the variant, the closer the pool is to giving one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum PoolObstacle {
    Failing,
    /// The pool's settings suit the job, but its real machines do not, for this reason.
    OtherMachines(String),
    NoMachines,
}

impl fmt::Display for PoolObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failing => f.write_str("its last machines have failed"),
            Self::OtherMachines(why) => write!(f, "the pool's last machine did not suit the job: {why}"),
            Self::NoMachines => f.write_str("its maximum is 0"),
        }
    }
}

impl WaitReason {
    /// Returns the name used in the API. Clients depend on these names.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::NoNode | Self::NoWorker { .. } => "no_node",
            Self::CommonLabels | Self::NoLabels { .. } | Self::MissingLabels { .. } => "label",
            Self::NoMatch { .. } => "expression",
            Self::Tainted { .. } => "taint",
            Self::ClosedPool { .. } | Self::ReusedMachines => "pool",
            Self::OlderWorkers { .. } => "release",
            Self::NoNetworkGuard => "network",
            Self::TooLarge { .. } | Self::Lacking { .. } => "too_large",
            Self::Draining => "draining",
            Self::Limit { .. } => "limit",
            Self::Reserved { .. } => "reserved",
            Self::Full => "full",
            Self::Unavailable => "unavailable",
        }
    }
}

impl fmt::Display for WaitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoNode => f.write_str("no node can be given jobs now"),
            Self::NoWorker { pool, obstacle } => {
                let but = obstacle.as_ref().map(|why| format!(", but {why}")).unwrap_or_default();
                write!(f, "it waits for a new worker of the pool {pool}{but}; see `troupe pool show {pool}`")
            }
            Self::CommonLabels => f.write_str(
                "only nodes with a driver have its labels; ask for one besides self-hosted, linux and x64, such as the \
                 node's name, or set driver.takes_all_jobs on the node",
            ),
            Self::OlderWorkers { needed } => write!(
                f,
                "its run needs release {needed}, and all matching workers have an earlier one; \
                 upgrade them or their machine image"
            ),
            Self::NoNetworkGuard => f.write_str(
                "it has an allow-list of hosts, which no matching node can enforce; that needs Docker and \
                 runner.network_guard. See `troupe network show`, and x-troupe.network in its workflow",
            ),
            Self::ReusedMachines => f.write_str(
                "it is a fork's job, and all matching nodes use their machines again; give forks fresh machines, \
                 or a pool with `troupe pool set NAME --forks`",
            ),
            Self::NoLabels { wanted } => {
                let labels = wanted.iter().collect::<Vec<_>>().join(", ");
                write!(f, "no live node has the labels {labels} (node.labels in its configuration)")
            }
            Self::MissingLabels { wanted, advice } => {
                write!(f, "{}. ", Self::NoLabels { wanted: wanted.clone() })?;
                if let Some(meant) = advice.meant_label() {
                    write!(f, "Did you mean {meant}? ")?;
                } else if let Some(label) = advice.unknown_label().filter(|_| wanted.iter().count() > 1) {
                    write!(f, "No node has {label} at all. ")?;
                }

                f.write_str(
                    "The job fails after 24 hours in the queue; to skip or fail such jobs at once, list the \
                     label under [missing_labels] in `troupe queue policy`",
                )?;
                advice.command().iter().try_for_each(|command| write!(f, ". To use the nearest label: {command}"))
            }
            Self::NoMatch { expression } => write!(f, "no live node with the labels matches `{expression}`"),
            Self::Tainted { taint } => {
                write!(f, "all matching nodes have a taint that it does not tolerate, such as {taint:?}")
            }
            Self::ClosedPool { pool } => {
                write!(
                    f,
                    "all matching nodes are in pools that serve only other repositories or less trusted jobs, such as {pool}"
                )
            }
            Self::TooLarge { wanted } => {
                let cpu = wanted.cpu_millis;
                let memory = wanted.memory_mib;
                write!(f, "no live node with the labels has {cpu} thousandths of a cpu and {memory} MiB")
            }
            Self::Lacking { what } => write!(f, "no matching node has enough {what}"),
            Self::Draining => f.write_str("all nodes that could take it drain"),
            Self::Limit { limit, scope } => write!(f, "the limit of {limit} for {scope} is reached"),
            Self::Reserved { node } => {
                write!(f, "it has reserved room on {node}, and waits for jobs there to end")
            }
            Self::Full => f.write_str("all nodes that could take it are full"),
            Self::Unavailable => f.write_str("all nodes that have room for it are unavailable"),
        }
    }
}
