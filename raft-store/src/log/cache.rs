//! Keeps the last entries of the log in memory for replication and apply.

use std::collections::VecDeque;

use openraft::alias::{EntryOf, LogIdOf};

use crate::types::TypeConfig;

/// The newest entries of the log, without gaps.
#[derive(Debug)]
pub(super) struct Cache {
    entries: VecDeque<CachedEntry>,
    /// The sum of the entries' sizes.
    bytes: u64,
    limit: u64,
}

#[derive(Debug)]
struct CachedEntry {
    entry: EntryOf<TypeConfig>,
    /// The entry's size on disk.
    bytes: u64,
}

impl Cache {
    /// Creates a cache that holds at most `limit` bytes of entries, measured by their size on disk.
    pub(super) fn new(limit: u64) -> Self {
        Self { entries: VecDeque::new(), bytes: 0, limit }
    }

    fn first_index(&self) -> Option<u64> {
        self.entries.front().map(|cached| cached.entry.log_id.index)
    }

    pub(super) fn get(&self, index: u64) -> Option<EntryOf<TypeConfig>> {
        let offset = index.checked_sub(self.first_index()?)?;
        let cached = self.entries.get(usize::try_from(offset).ok()?)?;
        Some(cached.entry.clone())
    }

    /// Appends an entry, and evicts the oldest entries while the cache exceeds its limit.
    pub(super) fn push(&mut self, entry: EntryOf<TypeConfig>, bytes: u64) {
        self.bytes += bytes;
        self.entries.push_back(CachedEntry { entry, bytes });

        while self.bytes > self.limit {
            self.pop_first();
        }
    }

    fn pop_first(&mut self) {
        match self.entries.pop_front() {
            Some(oldest) => self.bytes -= oldest.bytes,
            None => self.bytes = 0,
        }
    }

    /// Drops the entries after `last`, or all entries if it is None.
    pub(super) fn truncate_after(&mut self, last: Option<LogIdOf<TypeConfig>>) {
        let is_dropped =
            |cached: &CachedEntry| last.is_none_or(|last| cached.entry.log_id.index > last.index);
        while self.entries.back().is_some_and(is_dropped) {
            self.bytes -= self.entries.pop_back().map_or(0, |newest| newest.bytes);
        }
    }

    /// Drops the entries up to and including `index`.
    pub(super) fn purge(&mut self, index: u64) {
        while self.first_index().is_some_and(|first| first <= index) {
            self.pop_first();
        }
    }
}
