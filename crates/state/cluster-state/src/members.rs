//! Looks up peers and workers, and what they have registered with.

use std::collections::BTreeSet;

use domain::{
    BootId, Capability, KeyId, Node, NodeId, NodeName, PoolMachine, PoolSettings, Refusal, Release,
    WorkerKind, wrong_state,
};
use serde::{Deserialize, Serialize};

use crate::{ClusterState, JobView};

impl ClusterState {
    /// Returns whether the token with this hash is for workers. None if it is unknown.
    #[must_use]
    pub fn admits_workers(&self, hash: &[u8; 32]) -> Option<bool> {
        let token = self.join_tokens.iter().find(|(_, token)| token.hash == *hash);
        let of_machine =
            || self.machines.iter().any(|(_, machine)| machine.token_hash == *hash).then_some(true);
        token.map(|(_, token)| token.worker.is_some()).or_else(of_machine)
    }

    /// Returns a member's name, or None if the id is unknown or was removed.
    #[must_use]
    pub fn member_name(&self, id: NodeId) -> Option<&NodeName> {
        let registered = self.nodes.get(&id).map(|node| &node.name);
        registered
            .or_else(|| Some(&self.admitted.get(&id)?.name))
            .or_else(|| Some(&self.workers.get(&id)?.name))
    }

    /// Returns the name of a member, or of a node that was removed.
    #[must_use]
    pub fn last_name_of(&self, node: NodeId) -> Option<&NodeName> {
        self.member_name(node).or_else(|| Some(&self.removed.get(&node)?.name))
    }

    #[must_use]
    pub fn find_member(&self, name: &NodeName) -> Option<NodeId> {
        let worker = || self.workers.iter().find(|(_, worker)| worker.name == *name).map(|(id, _)| *id);
        self.find_peer(name).or_else(worker)
    }

    #[must_use]
    pub fn find_peer(&self, name: &NodeName) -> Option<NodeId> {
        let registered = self.peers().find(|(_, node)| node.name == *name).map(|(id, _)| *id);
        let admitted = || self.admitted.iter().find(|(_, node)| node.name == *name).map(|(id, _)| *id);
        registered.or_else(admitted)
    }

    /// Returns the names of the nodes that were admitted, but have not registered yet.
    pub fn unregistered_nodes(&self) -> impl Iterator<Item = &str> {
        self.admitted.iter().filter(|(id, _)| !self.nodes.contains(*id)).map(|(_, node)| node.name.as_str())
    }

    /// Returns the lowest release among all nodes, if it is later than the agreed release. Lost nodes count,
    /// because they can come back. Returns None while an admitted node has not registered, because its
    /// release is unknown. Workers that may stay behind do not count.
    #[must_use]
    pub fn next_release(&self) -> Option<Release> {
        let all_are_known = self.unregistered_nodes().next().is_none();
        let lowest = self.nodes_that_must_upgrade().map(|node| Release::from_version(&node.version)).min()?;
        (all_are_known && lowest > self.release).then_some(lowest)
    }

    /// Returns the keys that a node has announced. The node encrypts with the first key.
    #[must_use]
    pub fn keys_of(&self, node: NodeId) -> &[KeyId] {
        self.secret_keys.get(&node).map_or(&[], |keys| keys)
    }

    /// Returns the peers that have not announced this key. Includes lost nodes, because they can come back,
    /// and nodes that have joined but not registered yet.
    #[must_use]
    pub fn nodes_without_key(&self, key: KeyId) -> BTreeSet<NodeId> {
        let registered = self.peers().map(|(id, _)| *id);
        let members = registered.chain(self.admitted.iter().map(|(id, _)| *id));
        members.filter(|id| !self.keys_of(*id).contains(&key)).collect()
    }

    /// Returns None while some node may be unable to read a claim.
    #[must_use]
    pub fn claim_of(&self, worker: NodeId, boot: BootId) -> Option<WorkerClaim> {
        let known = self.workers.get(&worker).filter(|_| self.release.has(Capability::OneProcessPerNode))?;
        Some(WorkerClaim { boot, earlier_boot: *known.boot, earlier_peer: known.peer })
    }

    /// Returns whether another process than `boot` has linked as this worker.
    #[must_use]
    pub fn is_replaced(&self, worker: NodeId, boot: BootId) -> bool {
        self.workers.get(&worker).and_then(|known| *known.boot).is_some_and(|linked| linked != boot)
    }

    /// Refuses a process from another machine or data directory while the registered one has jobs and a lease. That
    /// one may only be cut off, and would run its attempts a second time.
    pub fn check_takeover(&self, node: NodeId, boot: BootId) -> Result<(), Refusal> {
        let Some(known) = self.nodes.get(&node) else { return Ok(()) };
        let has_jobs = self.held_jobs(node).next().is_some();
        if !self.release.has(Capability::OneProcessPerNode) || known.boot.has_home_of(boot) || !has_jobs {
            return Ok(());
        }
        let state = "busy with jobs on another machine or in another data directory";
        Err(wrong_state(format!("node {}", known.name), state, "taking its place before its lease ends"))
    }

    #[must_use]
    pub fn is_worker(&self, node: NodeId) -> bool {
        self.workers.contains(&node)
    }

    /// Also true for a worker that was removed.
    #[must_use]
    pub fn was_worker(&self, node: NodeId) -> bool {
        self.is_worker(node)
            || self.removed.get(&node).is_some_and(|gone| self.removed_workers.contains(&(gone.index, node)))
    }

    /// Returns whether the node is a registered peer.
    #[must_use]
    pub fn is_peer(&self, node: NodeId) -> bool {
        self.peer_index.contains(&node)
    }

    /// Returns the peer through which a worker is reached.
    #[must_use]
    pub fn peer_of(&self, worker: NodeId) -> Option<NodeId> {
        self.workers.get(&worker)?.peer
    }

    #[must_use]
    pub fn machine_of(&self, worker: NodeId) -> Option<&PoolMachine> {
        self.machines
            .get(&self.workers.get(&worker).filter(|worker| worker.kind == WorkerKind::Elastic)?.name)
    }

    /// Returns what a worker must offer, if its pool says so.
    #[must_use]
    pub fn pool_settings_of(&self, worker: NodeId) -> Option<&PoolSettings> {
        let of_pool = || {
            self.pools.get(&self.workers.get(&worker)?.pool).filter(|pool| pool.settings.provider.is_none())
        };
        self.machine_of(worker).map(|machine| &*machine.settings).or_else(|| Some(&*of_pool()?.settings))
    }

    /// Returns whether this boot of the node is registered and not lost.
    #[must_use]
    pub fn is_registered(&self, node: NodeId, boot: BootId) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.boot == boot && !node.lost)
    }
}

/// Asks that a process be the worker from now on. The earlier link is the one that gave no answer to a ping.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerClaim {
    pub boot: BootId,
    pub earlier_boot: Option<BootId>,
    pub earlier_peer: Option<NodeId>,
}

impl JobView {
    /// Returns the registered peers. The cost does not grow with the workers.
    pub fn peers(&self) -> impl Iterator<Item = (&NodeId, &Node)> {
        self.peer_index().iter().filter_map(|(id, ())| Some((id, self.nodes().get(id)?)))
    }
}
