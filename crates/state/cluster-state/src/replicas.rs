//! Decides whether a blob has enough copies, and which nodes get further copies.

use std::hash::Hasher;
use std::ops::Bound;

use domain::{CopyLocation, Digest, Node, NodeId};
use siphasher::sip::SipHasher13;

use crate::{ClusterState, JobView};

/// Maximum number of nodes examined when choosing the node that copies a live log. Keeps placements cheap in
/// a large cluster.
const MAX_FOLLOWER_CANDIDATES: usize = 16;

/// The number of copies that each blob needs, given the cluster's current nodes.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaPolicy<'a> {
    state: &'a ClusterState,
    /// Copies needed on nodes that are not lost.
    live: usize,
    /// Copies needed on nodes that are neither lost nor draining.
    staying: usize,
}

impl<'a> ReplicaPolicy<'a> {
    /// Asks for `wanted` copies, or for fewer if there are fewer nodes.
    #[must_use]
    pub fn new(state: &'a ClusterState, wanted: u8) -> Self {
        let live = || state.peers().filter(|(_, node)| !node.lost);
        let staying = live().filter(|(_, node)| !node.drain).take(wanted.into()).count();
        Self { state, live: live().take(wanted.into()).count(), staying }
    }

    #[must_use]
    pub fn has_enough_copies(&self, places: &[CopyLocation]) -> bool {
        let staying = self.holders(places).filter(|node| !node.drain).count();
        places.contains(&CopyLocation::Bucket) || self.survives_node_loss(places) && staying >= self.staying
    }

    /// Like [`ReplicaPolicy::has_enough_copies`], but also counts copies on draining nodes.
    #[must_use]
    pub fn survives_node_loss(&self, places: &[CopyLocation]) -> bool {
        places.contains(&CopyLocation::Bucket) || self.holders(places).count() >= self.live.max(1)
    }

    /// Returns the nodes that could take another copy, best first. Prefers nodes that are not draining, then
    /// those with room, then those in a zone without a copy. A hash of the digest and the node id breaks ties, which spreads copies
    /// evenly.
    #[must_use]
    pub fn candidates(&self, digest: &Digest, places: &[CopyLocation]) -> Vec<NodeId> {
        let any_helps = !self.survives_node_loss(places);
        let nodes = self.state.peers().filter(|(_, node)| !node.lost && (any_helps || !node.drain));
        let mut free: Vec<_> = nodes.filter(|(id, _)| !places.contains(&CopyLocation::Node(**id))).collect();
        free.sort_by_cached_key(|(id, node)| self.rank(digest, **id, node, places));
        free.into_iter().map(|(id, _)| *id).collect()
    }

    /// Returns the node whose copy is needed least. Returns None if no copy can be spared.
    #[must_use]
    pub fn node_with_spare_copy(&self, digest: &Digest, places: &[CopyLocation]) -> Option<NodeId> {
        let holders = places.iter().filter_map(|place| self.state.live_node(*place));
        let spare = holders.filter_map(|(id, node)| {
            let others: Vec<_> =
                places.iter().copied().filter(|place| *place != CopyLocation::Node(id)).collect();
            self.has_enough_copies(&others).then(|| (self.rank(digest, id, node, &others), id))
        });
        spare.max().map(|(_, id)| id)
    }

    fn rank(
        &self,
        digest: &Digest,
        id: NodeId,
        node: &Node,
        others: &[CopyLocation],
    ) -> (bool, bool, bool, u64) {
        let mut hasher = SipHasher13::new();
        hasher.write(digest);
        hasher.write(&id.0.to_le_bytes());
        let crowded = self.holders(others).any(|other| !other.drain && node.shares_zone(other));
        (node.drain, self.state.is_under_pressure(id), crowded, hasher.finish())
    }

    fn holders(&self, places: &[CopyLocation]) -> impl Iterator<Item = &'a Node> {
        places.iter().filter_map(|place| self.state.live_node(*place)).map(|(_, node)| node)
    }
}

impl JobView {
    /// Returns whether the location is the bucket or a member that is not lost.
    #[must_use]
    pub fn is_live(&self, place: CopyLocation) -> bool {
        place == CopyLocation::Bucket || self.live_node(place).is_some()
    }

    fn live_node(&self, place: CopyLocation) -> Option<(NodeId, &Node)> {
        let CopyLocation::Node(id) = place else { return None };
        self.nodes().get(&id).filter(|node| !node.lost).map(|node| (id, node))
    }
}

impl ClusterState {
    /// Picks the node that keeps live copies of the logs written on `first`. Takes a worker's own peer or the
    /// next peer in id order, and prefers nodes that are not draining and are in another zone.
    pub fn log_follower(&self, first: NodeId) -> Option<NodeId> {
        let own = self.nodes.get(&first)?;
        let before = std::iter::once_with(|| self.peer_index.range(..first)).flatten();
        let ring = self.peer_index.range((Bound::Excluded(first), Bound::Unbounded)).chain(before);
        let linked = self.workers.get(&first).and_then(|worker| worker.peer.as_ref());
        let ring = linked
            .into_iter()
            .chain(ring.map(|(id, ())| id))
            .filter_map(|id| Some((id, self.nodes.get(id)?)));
        let near = ring.filter(|(_, node)| !node.lost).take(MAX_FOLLOWER_CANDIDATES);
        let mut best = None;
        for (id, node) in near {
            let flaws = (node.drains(), own.shares_zone(node));
            if flaws == (false, false) {
                return Some(*id);
            }
            best = best.filter(|(fewest, _)| *fewest <= flaws).or(Some((flaws, *id)));
        }
        best.map(|(_, id)| id)
    }
}
