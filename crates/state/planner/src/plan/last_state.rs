//! The tables that the planner keeps from the previous state, to find what changed. Keeping the whole state
//! would hold old versions of all changed jobs and attempts in memory, and the planner would have to free
//! them.

use std::sync::Arc;

use cluster_state::{ClusterState, Table, Tree};
use domain::{
    Amount, CacheEntry, CacheId, Node, NodeContents, NodeId, NodeProperties, Policy, QueueKey, Release,
    TrustLevel,
};

#[derive(Default)]
pub(super) struct LastState {
    pub(super) release: Release,
    pub(super) policy: Arc<Policy>,
    pub(super) pool_trust: Vec<(String, TrustLevel)>,
    /// The hash of the repositories' names, by which the policy closes pools.
    pub(super) repo_names: u64,
    /// The hash of the allow-lists, which close nodes without a guard.
    network_lists: u64,
    pub(super) queue: Table<QueueKey, ()>,
    pub(super) nodes: Table<NodeId, Node>,
    pub(super) used: Tree<NodeId, Amount>,
    pub(super) traits: Table<NodeId, Arc<NodeProperties>>,
    pub(super) contents: Table<NodeId, Arc<NodeContents>>,
    pub(super) caches: Table<CacheId, CacheEntry>,
}

impl LastState {
    pub(super) fn from_state(state: &ClusterState) -> Self {
        Self {
            release: state.release,
            policy: state.stored_policy.get(&()).cloned().unwrap_or_default(),
            pool_trust: pool_trust(state).map(|(name, level)| (name.clone(), level)).collect(),
            repo_names: state.repo_names.content_hash(),
            network_lists: state.network_lists.content_hash(),
            queue: state.queue.clone(),
            nodes: state.nodes.clone(),
            used: state.tally.nodes.clone(),
            traits: state.traits.clone(),
            contents: state.contents.clone(),
            caches: state.caches.clone(),
        }
    }

    /// Returns whether nodes are still closed to the same jobs. Otherwise queued jobs may have new shapes.
    pub(super) fn closes_same_nodes(&self, new: &ClusterState) -> bool {
        self.policy.pool_repos == new.policy().pool_repos
            && self.policy.runs_on == new.policy().runs_on
            && (self.policy.runs_on.is_empty() || self.policy.missing_labels == new.policy().missing_labels)
            && self.network_lists == new.network_lists.content_hash()
            && (self.policy.pool_repos.is_empty() && new.network_lists.is_empty()
                || self.repo_names == new.repo_names.content_hash())
            && self.release == new.release
            && self.pool_trust.iter().map(|(name, level)| (name, *level)).eq(pool_trust(new))
    }
}

fn pool_trust(state: &ClusterState) -> impl Iterator<Item = (&String, TrustLevel)> {
    state.pools.iter().map(|(name, pool)| (name, pool.settings.trust()))
}
