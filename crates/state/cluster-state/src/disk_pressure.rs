//! Decides when a peer's disk is too small for its copies, and what gives way (docs/adr/0076).

use std::collections::{BTreeMap, VecDeque};

use domain::limits::DAY_MILLIS;
use domain::planted_bugs::{Rule, is_lifted};
use domain::{Blob, CacheId, CopyLocation, DiskPressure, LASTING_MILLIS, NodeId, Timestamp};

use crate::ClusterState;

/// What jobs use for less time than this is no pressure.
const BRIEF_MILLIS: u64 = 10 * 60 * 1000;

/// Nothing goes sooner than this, which is all that the defaults of releases up to 0.3 have kept.
pub const MIN_HISTORY_MILLIS: u64 = 30 * DAY_MILLIS;

/// One audit record must have room to name all that a command removes.
const MAX_REMOVALS: usize = 64;

/// A peer's samples of how many bytes its copies could take, oldest first.
#[derive(Debug, Default)]
pub struct RoomSamples(VecDeque<(Timestamp, u64)>);

impl RoomSamples {
    pub fn add(&mut self, now: Timestamp, room: u64) {
        self.0.retain(|(at, _)| *at < now && !is_lifted(Rule::LastingPressure));
        self.0.push_back((now, room));
        while self.0.get(1).is_some_and(|(at, _)| now.millis_since(*at) >= LASTING_MILLIS) {
            self.0.pop_front();
        }
    }

    /// Returns the most room of the last minutes.
    #[must_use]
    pub fn recent(&self) -> Option<u64> {
        self.most_within(BRIEF_MILLIS)
    }

    /// Returns None if the samples do not reach that far back.
    fn most_within(&self, millis: u64) -> Option<u64> {
        let (now, _) = self.0.back()?;
        let is_early = |at: Timestamp| now.millis_since(at) >= millis || is_lifted(Rule::LastingPressure);
        let first = self.0.iter().rposition(|(at, _)| is_early(*at))?;
        self.0.range(first..).map(|(_, room)| *room).max()
    }

    /// Returns the most room of the last day, so that scratch files never add to what is removed.
    #[must_use]
    pub fn lasting(&self) -> u64 {
        self.most_within(LASTING_MILLIS).unwrap_or(u64::MAX)
    }
}

/// Counts the bytes that removals free on one node. A blob frees its bytes only with its last reference.
pub struct FreedBytes<'a> {
    pub state: &'a ClusterState,
    pub node: NodeId,
}

impl FreedBytes<'_> {
    pub fn by(&self, blobs: impl Iterator<Item = Blob>) -> u64 {
        let mut uses = BTreeMap::<Blob, u32>::new();
        blobs.for_each(|blob| *uses.entry(blob).or_default() += 1);
        let is_freed = |blob: &Blob, uses: u32| {
            let copies = self.state.copies.get(&blob.digest);
            copies.is_some_and(|all| all.uses <= uses && all.places.contains(&CopyLocation::Node(self.node)))
        };
        uses.iter().filter(|(blob, uses)| is_freed(blob, **uses)).map(|(blob, _)| blob.size).sum()
    }
}

/// Returns the first of `candidates` that together free `bytes`. Each comes with what it frees.
pub fn enough_for<T>(mut bytes: u64, candidates: impl Iterator<Item = (T, u64)>) -> Vec<T> {
    let mut chosen = Vec::new();
    for (one, freed) in candidates.filter(|(_, freed)| *freed > 0).take(MAX_REMOVALS) {
        if bytes == 0 {
            break;
        }
        bytes = bytes.saturating_sub(freed);
        chosen.push(one);
    }
    chosen
}

impl ClusterState {
    #[must_use]
    pub fn is_under_pressure(&self, node: NodeId) -> bool {
        self.disk_pressure.get(&node).is_some_and(|pressure| pressure.since.is_some())
    }

    /// Returns whether health has warned long enough of this node's disk.
    #[must_use]
    pub fn has_lasting_pressure(&self, node: NodeId, now: Timestamp) -> bool {
        let deadline = self.disk_pressure.get(&node).and_then(DiskPressure::deadline);
        deadline.is_some_and(|deadline| self.has_passed(deadline, now) || is_lifted(Rule::LastingPressure))
    }

    /// Returns the least recently used caches that take `bytes` on a node, or some of them.
    #[must_use]
    pub fn caches_to_evict(&self, node: NodeId, bytes: u64) -> Vec<CacheId> {
        let mut caches = Vec::from_iter(self.caches.iter());
        caches.retain(|(_, cache)| self.copy_locations(&cache.digest).contains(&CopyLocation::Node(node)));
        caches.sort_by_key(|(_, cache)| cache.used_at);
        enough_for(bytes, caches.into_iter().map(|(id, cache)| (id.clone(), cache.size)))
    }
}
