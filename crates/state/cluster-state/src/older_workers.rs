//! Lets workers stay behind the agreed release (docs/adr/0051).

use domain::{Capability, Node, NodeId, Release, WorkerKind};

use crate::ClusterState;

impl ClusterState {
    /// Returns the earliest release with which a node may register.
    pub fn release_required_of(&self, node: NodeId) -> Release {
        if !self.is_worker(node) {
            return self.release;
        }
        // An earlier release cannot take over the attempts that a later one has begun.
        let busy = self.nodes.get(&node).filter(|_| self.held_jobs(node).next().is_some());
        let begun_with = busy.map(|node| Release::from_version(&node.version).min(self.release));
        begun_with.unwrap_or_default().max(self.release.oldest_worker())
    }

    /// Returns whether the cluster may agree on a release without this node. A worker that starts from an image would
    /// otherwise hold the agreement up for as long as that image is used.
    pub(crate) fn may_stay_behind(&self, id: NodeId, node: &Node) -> bool {
        self.workers.get(&id).is_some_and(|worker| worker.kind != WorkerKind::Permanent)
            && Release::from_version(&node.version) >= Capability::OlderWorkers.release().oldest_worker()
    }

    /// Returns the registered nodes that must run a release before the cluster can agree on it.
    pub(crate) fn nodes_that_must_upgrade(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|(id, node)| !self.may_stay_behind(**id, node)).map(|(_, node)| node)
    }

    /// Returns the names of the nodes that keep the cluster from agreeing on the release that another node runs. They
    /// run an earlier release, or have not registered.
    #[must_use]
    pub fn nodes_that_delay_upgrade(&self) -> Vec<&str> {
        let is_upgraded = |node: &Node| Release::from_version(&node.version) > self.release;
        if !self.nodes_that_must_upgrade().any(is_upgraded) {
            return Vec::new();
        }
        let older = self.nodes_that_must_upgrade().filter(|node| !is_upgraded(node));
        older.map(|node| node.name.as_str()).chain(self.unregistered_nodes()).collect()
    }

    /// Returns a node's release if it is earlier than the agreed one.
    #[must_use]
    pub fn older_release_of(&self, node: &Node) -> Option<Release> {
        Some(Release::from_version(&node.version))
            .filter(|own| self.release.has(Capability::OlderWorkers) && *own < self.release)
    }
}
