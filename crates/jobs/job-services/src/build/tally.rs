//! Counts what a job gets from the build cache, and measures what its objects cost: a compiler asks for an object, makes
//! it, and then stores it.

use std::collections::HashMap;

use domain::BuildCacheUse;
use tokio::time::Instant;

use super::segment::Hash;

/// A job that may not save never stores what it has missed.
const MAX_OPEN_MISSES: usize = 50_000;

#[derive(Default)]
pub(super) struct Tally {
    pub(super) total: BuildCacheUse,
    missed_at: HashMap<Hash, Instant>,
}

impl Tally {
    pub(super) fn add_miss(&mut self, key: Hash) {
        if self.missed_at.len() < MAX_OPEN_MISSES {
            self.missed_at.insert(key, Instant::now());
        }
    }

    pub(super) fn add_hit(&mut self, cost_millis: u32) {
        self.total.hits = self.total.hits.saturating_add(1);
        self.total.saved_millis = self.total.saved_millis.saturating_add(cost_millis);
    }

    /// Returns the time since the object was missed, or 0.
    pub(super) fn take_cost(&mut self, key: &Hash) -> u32 {
        self.missed_at.remove(key).map_or(0, |at| at.elapsed().as_millis().try_into().unwrap_or(u32::MAX))
    }
}

/// Returns whether an object begins as a manifest of ccache does. Its result has the cost of the same compilation.
pub(super) fn is_ccache_manifest(start: [u8; 4]) -> bool {
    matches!(start, [0xCC, 0xAC, _, 1])
}
