//! Decides where to look for an attempt's log, and in which order.

use cluster_state::ClusterState;
use domain::{AttemptId, Blob, CopyLocation, NodeId};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Holder {
    Sealed(Blob),
    /// The node that ran the attempt.
    First(NodeId),
    /// Another node that may have a replica, or may have inherited a removed node's disk.
    Other(NodeId),
}

/// Where a log may be found, according to the replicated state. The default describes a deleted log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Holders {
    /// The locations to try, best first.
    pub(super) order: Vec<Holder>,
    pub(super) is_running: bool,
    /// Size of the attempt's output, or 0 if the attempt has not reported it.
    pub(super) log_bytes: u64,
}

impl Holders {
    pub(super) fn from_state(state: &ClusterState, id: AttemptId, reader: NodeId) -> Self {
        let Some(attempt) = state.attempt_with_log(id) else { return Self::default() };
        let sealed = state.logs.get(&id);
        let open = state.open_logs.get(&id);
        let first = attempt.node;
        let second = open.copied().flatten();
        let is_live = |node: &NodeId| state.is_live(CopyLocation::Node(*node));
        let is_running = attempt.outcome.is_none();
        let is_removed = !state.nodes.contains(&first);
        let mut nodes: Vec<_> =
            [first].into_iter().chain(second).filter(|node| state.nodes.contains(node)).collect();
        // Try the other nodes too. The state does not record earlier replica nodes, or which node inherited a
        // removed node's disk in a reseed or restore.
        if is_removed || !is_running && (sealed.is_some() || open.is_some()) {
            let others = state.peers().map(|(node, _)| *node).filter(|node| !nodes.contains(node));
            let mut others: Vec<_> =
                others.filter(|node| is_live(node) || is_removed && sealed.is_none()).collect();
            others.sort_by_key(|node| *node != reader);
            nodes.extend(others);
        }
        nodes.sort_by_key(|node| !is_live(node));
        let nodes = nodes
            .into_iter()
            .map(|node| if node == first { Holder::First(node) } else { Holder::Other(node) });
        let order = sealed.map(|log| Holder::Sealed(log.blob)).into_iter().chain(nodes).collect();
        Self { order, is_running, log_bytes: attempt.log_bytes }
    }
}
