//! Decides whom to ask for a log, and in which order.

use domain::{AttemptId, Blob, ClusterState, CopyLocation, NodeId};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Holder {
    Sealed(Blob),
    /// The node that ran the attempt.
    First(NodeId),
    /// A node that may have a copy, or the disk of a removed node.
    Other(NodeId),
}

/// What the state says about a log. The default is that of a forgotten attempt.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Holders {
    /// Best first.
    pub(super) order: Vec<Holder>,
    pub(super) is_running: bool,
    /// The size of the output, if the attempt has reported it. Otherwise 0.
    pub(super) log_bytes: u64,
}

impl Holders {
    pub(super) fn from_state(state: &ClusterState, id: AttemptId, reader: NodeId) -> Self {
        let Some(attempt) = state.attempts.get(&id) else { return Self::default() };
        let (sealed, open) = (state.logs.get(&id), state.open_logs.get(&id));
        let (first, second) = (attempt.node, open.copied().flatten());
        let is_live = |node: &NodeId| state.is_live(CopyLocation::Node(*node));
        let (is_running, is_removed) = (attempt.outcome.is_none(), !state.nodes.contains(&first));
        let mut nodes: Vec<_> =
            [first].into_iter().chain(second).filter(|node| state.nodes.contains(node)).collect();
        // The state names neither earlier second nodes, nor who has a removed node's disk after a reseed or a restore.
        if is_removed || !is_running && (sealed.is_some() || open.is_some()) {
            let others = state.nodes.iter().map(|(node, _)| *node).filter(|node| !nodes.contains(node));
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
