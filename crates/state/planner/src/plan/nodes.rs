//! The planner's index of nodes: their free resources, and their order by load.

use std::collections::BTreeSet;

use cluster_state::{ClusterState, NodeProfile};
use domain::{Amount, NodeId, Sign, Strategy};

use super::last_state::LastState;
use super::node_set::{NodeSet, set_bits};

/// A node's load is rounded to this many steps. Nodes with a lower "level" get jobs first. The level is
/// `LOAD_STEPS + load` in a pool that spreads jobs, and `LOAD_STEPS - load` in a pool that packs them.
pub(super) const LOAD_STEPS: usize = 63;

/// Per-node data in parallel vectors, sorted by node id. A node's index in the vectors is its "position".
#[derive(Default)]
pub(super) struct NodeIndex {
    ids: Vec<NodeId>,
    hosts: Vec<NodeProfile>,
    packs: NodeSet,
    free: Vec<Amount>,
    /// Each node's load level. None for a node without a free slot.
    level_of: Vec<Option<usize>>,
    /// For each load level, the set of nodes at that level and the size of the set.
    levels: Vec<(NodeSet, usize)>,
    /// Bit `n` is set if at least one node has the load level `n`.
    used_levels: u128,
    /// The nodes whose free resources the last plan changed. The next update resets them from the state.
    planned: NodeSet,
    /// The nodes that can take jobs in the current plan.
    pub(super) offered: NodeSet,
    pub(super) host_changes: ChangeLog,
    pub(super) room_changes: ChangeLog,
}

/// A log of the positions of changed nodes. Each reader has its own cursor and catches up lazily.
#[derive(Default)]
pub(super) struct ChangeLog {
    forgotten: usize,
    positions: Vec<usize>,
}

impl ChangeLog {
    fn record(&mut self, at: usize, nodes: usize) {
        // Drop old entries. For a reader that far behind, rescanning all nodes is faster.
        if self.positions.len() >= 2 * nodes {
            self.forgotten += self.positions.drain(..nodes).len();
        }
        self.positions.push(at);
    }

    /// Returns an empty log for which all existing cursors are invalid.
    fn successor(&self) -> Self {
        Self { forgotten: self.forgotten + self.positions.len() + 1, positions: Vec::new() }
    }

    /// Returns the changes since `cursor`, and moves the cursor to the end. Returns None if the cursor is
    /// unset or too old, so that the caller must rescan all nodes.
    pub(super) fn read(&self, cursor: &mut Option<usize>) -> Option<&[usize]> {
        let from = cursor.replace(self.forgotten + self.positions.len())?;
        self.positions.get(from.checked_sub(self.forgotten)?..)
    }
}

impl NodeIndex {
    /// Updates the index to the new state. Returns true if it was rebuilt, which invalidates node positions.
    pub(super) fn update(&mut self, old: &LastState, new: &ClusterState) -> bool {
        let mut changed = Vec::new();
        let mut is_outdated = old.policy.pools != new.policy().pools || old.release != new.release;
        new.nodes.changes_since(&old.nodes, |id, was, is| {
            is_outdated |= was.is_none() || is.is_none();
            changed.push(*id);
        });
        if is_outdated {
            self.rebuild(new);
            return true;
        }
        new.traits.changes_since(&old.traits, |id, _, _| changed.push(*id));
        let mut stale = std::mem::take(&mut self.planned);
        for id in changed {
            let Some((at, node)) = self.position(id).zip(new.nodes.get(&id)) else { continue };
            self.hosts[at] = NodeProfile::from_state(new, id, node);
            self.record_profile_change(at, new);
        }
        new.tally.nodes.changes_since(&old.used, |id, _, _| {
            if let Some(at) = self.position(*id) {
                stale.set(at, true);
            }
        });
        for at in stale.iter() {
            let free = self.free_resources(new, at);
            if free != self.free[at] {
                self.free[at] = free;
                self.record_free_change(at);
            }
        }
        false
    }

    fn rebuild(&mut self, state: &ClusterState) {
        let (ids, hosts) =
            state.nodes.iter().map(|(id, node)| (*id, NodeProfile::from_state(state, *id, node))).unzip();
        *self = Self {
            ids,
            hosts,
            free: vec![Amount::default(); state.nodes.len()],
            level_of: vec![None; state.nodes.len()],
            levels: vec![Default::default(); 2 * LOAD_STEPS + 1],
            host_changes: self.host_changes.successor(),
            room_changes: self.room_changes.successor(),
            ..Self::default()
        };
        (0..self.len()).for_each(|at| self.record_profile_change(at, state));
    }

    fn free_resources(&self, state: &ClusterState, at: usize) -> Amount {
        self.hosts[at].total.minus(state.tally.used(self.ids[at]))
    }

    fn record_profile_change(&mut self, at: usize, state: &ClusterState) {
        self.packs.set(at, state.policy().pools.get(&self.hosts[at].traits.pool) == Some(&Strategy::Pack));
        self.host_changes.record(at, self.ids.len());
        self.free[at] = self.free_resources(state, at);
        self.record_free_change(at);
    }

    fn record_free_change(&mut self, at: usize) {
        self.room_changes.record(at, self.ids.len());
        let level = |load| if self.packs.contains(at) { LOAD_STEPS - load } else { LOAD_STEPS + load };
        let level = (self.free[at].slots > 0).then(|| level(self.load(at)));
        if let Some(old) = std::mem::replace(&mut self.level_of[at], level) {
            let (members, count) = &mut self.levels[old];
            members.set(at, false);
            *count -= 1;
            self.used_levels &= !(u128::from(*count == 0) << old);
        }
        if let Some(new) = level {
            let (members, count) = &mut self.levels[new];
            members.set(at, true);
            *count += 1;
            self.used_levels |= 1 << new;
        }
    }

    /// Returns the node's highest utilization among slots, CPUs and memory, scaled from 0 to [`LOAD_STEPS`].
    pub(super) fn load(&self, at: usize) -> usize {
        let parts =
            |amount: &Amount| [amount.slots, amount.cpu_millis, amount.memory_mib].map(|n| n.max(0) as u64);
        let both = parts(&self.free[at]).into_iter().zip(parts(&self.hosts[at].total));
        let left = both.filter_map(|(free, total)| (free * LOAD_STEPS as u64).checked_div(total)).min();
        LOAD_STEPS - left.unwrap_or(0) as usize
    }

    pub(super) fn offer(&mut self, candidates: &BTreeSet<NodeId>) {
        // Nearly all nodes are candidates, so try the next position before searching.
        let mut next = 0;
        let positions = candidates.iter().filter_map(|id| {
            let at = if self.ids.get(next) == Some(id) { next } else { self.position(*id)? };
            next = at + 1;
            Some(at)
        });
        self.offered = positions.collect();
    }

    /// Changes a node's free resources in the index only. The next `update` resets them from the state.
    pub(super) fn adjust_free(&mut self, at: usize, sign: Sign, amount: &Amount) {
        self.free[at].change(sign, amount);
        self.planned.set(at, true);
        self.record_free_change(at);
    }

    /// Returns the level and position of the node in `among` with the lowest load level. Considers only
    /// levels below `limit`.
    pub(super) fn least_loaded(&self, among: &NodeSet, limit: usize) -> Option<(usize, usize)> {
        let mut levels = set_bits(self.used_levels).take_while(|level| *level < limit);
        levels.find_map(|level| Some((level, self.levels[level].0.first_common(among)?)))
    }

    pub(super) fn has_a_free_slot(&self) -> bool {
        self.used_levels != 0
    }

    pub(super) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(super) fn position(&self, id: NodeId) -> Option<usize> {
        self.ids.binary_search(&id).ok()
    }

    pub(super) fn id(&self, at: usize) -> NodeId {
        self.ids[at]
    }

    pub(super) fn host(&self, at: usize) -> &NodeProfile {
        &self.hosts[at]
    }

    pub(super) fn free(&self, at: usize) -> &Amount {
        &self.free[at]
    }
}
