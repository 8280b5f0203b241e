//! Looks up pools, their machines, and the runner images that they build.

use domain::{ImageBuild, Labels, MachineState, NodeId, NodeName, Pool, PoolMachine, RunnerImage, Timestamp};

use crate::ClusterState;

/// Longer than the longest pause between two calls of a failing provider.
const RECENT_FAILURE_MILLIS: u64 = 6 * 60 * 1000;

impl ClusterState {
    /// Returns whether a machine that is not being deleted has ever started a job.
    #[must_use]
    pub fn has_worked(&self, machine: &PoolMachine) -> bool {
        let MachineState::Joined(id) = machine.state else { return false };
        machine.probation.is_none() && self.workers.get(&id).is_some_and(|worker| worker.attempts > 0)
    }

    pub fn machines_of(&self, pool: &str) -> impl Iterator<Item = (&NodeName, &PoolMachine)> {
        self.machines.iter().filter(move |(_, machine)| machine.settings.name() == pool)
    }

    /// Returns the labels of each node, and of the workers that each pool can get.
    pub fn offered_labels(&self) -> impl Iterator<Item = &Labels> {
        let of_pools = self.pools.iter().map(|(_, pool)| &pool.settings.labels);
        of_pools.chain(self.nodes.iter().map(|(_, node)| &node.labels))
    }

    /// Returns the pool for which a node builds images. None for a peer, whose images all nodes use.
    #[must_use]
    pub fn image_pool_of(&self, node: NodeId) -> Option<String> {
        self.workers.get(&node).map(|worker| worker.pool.clone())
    }

    /// Returns the image's build, unless its node is lost or has stopped reporting.
    #[must_use]
    pub fn live_build<'a>(&self, image: &'a RunnerImage, now: Timestamp) -> Option<&'a ImageBuild> {
        // A worker's state lacks other workers.
        let is_gone = |node| self.nodes.get(node).map_or(self.removed.contains(node), |node| node.lost);
        let is_silent = |build: &ImageBuild| now.millis_since(build.reported_at) >= ImageBuild::CLAIM_MILLIS;
        image.build.as_ref().filter(|build| !is_gone(&build.node) && !is_silent(build))
    }

    /// Returns whether a machine's worker has yet to say what it offers.
    #[must_use]
    pub fn is_starting(&self, machine: &PoolMachine) -> bool {
        match machine.state {
            MachineState::Starting => true,
            // Every node announces at least its `os`.
            MachineState::Joined(id) => self.node_properties(id).attributes.is_empty(),
            MachineState::Deleting => false,
        }
    }

    /// Returns a pool's last failure while it is recent, and then for as long as it holds the pool back.
    #[must_use]
    pub fn current_failure<'a>(&self, pool: &'a Pool, now: Timestamp) -> Option<(Timestamp, &'a str)> {
        let is_recent = |at| now.millis_since(at) < RECENT_FAILURE_MILLIS;
        let has_starting_machine =
            self.machines_of(pool.settings.name()).any(|(_, machine)| self.is_starting(machine));
        // After its pause, a failing pool needs time to add a machine. That machine then needs time to take a job.
        let is_trying = pool.is_failing() && (has_starting_machine || is_recent(pool.next_growth()));
        let (at, why) = pool.last_failure.as_ref()?;
        (is_recent(*at) || is_trying).then_some((*at, why))
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PoolDemand {
    /// The pool's nodes that are not lost.
    pub nodes: u32,
    /// Jobs that would start if the pool had more workers. Each job counts for one pool.
    pub unmet_jobs: u32,
    /// The workers that these jobs need, beyond those that are starting.
    pub missing: u32,
    /// The workers that all running and queued jobs need, within the pool's limits.
    pub wanted: u32,
}
