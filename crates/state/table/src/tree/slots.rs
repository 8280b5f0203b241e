//! A tree node's sorted entries, stored inline next to the reference count. Lookups in a large tree are
//! dominated by cache misses, and a separate `Vec` would add a miss per level.

use std::cmp::Ordering;
use std::ops::Deref;

use arrayvec::ArrayVec;
// This `Arc` has no weak references, so checking whether a node is shared is a plain load.
use triomphe::{Arc, UniqueArc};

/// Maximum number of entries in a node.
pub(super) const WIDTH: usize = 32;

/// Cloning is O(1). Clones share the entries until one of them changes.
#[derive(Debug, Clone)]
pub(super) struct Slots<K, V>(Arc<ArrayVec<(K, V), WIDTH>>);

impl<K, V> Default for Slots<K, V> {
    fn default() -> Self {
        Self(Arc::new(ArrayVec::new()))
    }
}

impl<K, V> FromIterator<(K, V)> for Slots<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        // Filled in place, because moving the array copies all of it.
        let mut slots = UniqueArc::new(ArrayVec::new());
        for entry in entries {
            slots.push(entry);
        }
        Self(slots.shareable())
    }
}

impl<K, V> Deref for Slots<K, V> {
    type Target = [(K, V)];

    fn deref(&self) -> &[(K, V)] {
        &self.0
    }
}

impl<K: Ord, V> Slots<K, V> {
    pub(super) fn is_shared_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns `Ok` with the key's position, or `Err` with the position at which to insert it.
    #[inline]
    pub(super) fn find(&self, key: &K) -> Result<usize, usize> {
        let entries = &**self;
        let at = count_while(entries, |other| matches!(K::cmp(other, key), Ordering::Less));
        if at < entries.len() && entries[at].0 == *key { Ok(at) } else { Err(at) }
    }

    /// Counts the entries whose key is less than `key`, or at most `key` if `or_equal` is set.
    pub(super) fn count_below(&self, key: &K, or_equal: bool) -> usize {
        match self.find(key) {
            Ok(at) => at + usize::from(or_equal),
            Err(at) => at,
        }
    }

    /// Returns the index of the branch's child that covers `key`. The first child also covers keys below all
    /// bounds.
    #[inline]
    pub(super) fn child(&self, key: &K) -> usize {
        count_while(&self[1..], |first| !matches!(K::cmp(first, key), Ordering::Greater))
    }
}

impl<K: Clone, V: Clone> Slots<K, V> {
    /// Copies the entries if clones share them.
    #[inline]
    pub(super) fn make_mut(&mut self) -> &mut ArrayVec<(K, V), WIDTH> {
        if !self.0.is_unique() {
            self.copy();
        }
        Arc::get_mut(&mut self.0).expect("nothing shares a new copy")
    }

    #[inline(never)]
    fn copy(&mut self) {
        *self = self.iter().cloned().collect();
    }

    /// Inserts an entry. If the node is full, splits it and returns the right part.
    ///
    /// If the insert position is near the end, the node is split there, so that ascending keys leave full
    /// nodes behind. Splitting in the middle would leave those nodes half empty permanently.
    pub(super) fn put(&mut self, at: usize, entry: (K, V)) -> Option<Self> {
        if at == WIDTH {
            return Some([entry].into_iter().collect());
        }
        let entries = self.make_mut();
        if !entries.is_full() {
            entries.insert(at, entry);
            return None;
        }
        let cut = if at >= WIDTH / 4 * 3 { at } else { WIDTH / 2 };
        let mut right: Self = entries.drain(cut..).collect();
        match at.checked_sub(cut) {
            Some(at) => right.make_mut().insert(at, entry),
            None => entries.insert(at, entry),
        }
        Some(right)
    }
}

/// Counts the leading entries whose keys pass `test`. Scans linearly, so the CPU can overlap the cache
/// misses. A binary search would wait for five misses in a row.
#[inline]
fn count_while<K, V>(entries: &[(K, V)], test: impl Fn(&K) -> bool) -> usize {
    // Most new keys are greater than all others.
    if let [.., (last, _)] = entries
        && test(last)
    {
        return entries.len();
    }
    // Iterator adapters would be compiled again for each table, and are slow without optimization.
    let mut rest = entries;
    while let [_, _, _, (fourth, _), later @ ..] = rest
        && test(fourth)
    {
        rest = later;
    }
    while let [(first, _), later @ ..] = rest
        && test(first)
    {
        rest = later;
    }
    entries.len() - rest.len()
}
