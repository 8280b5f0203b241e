//! Keeps the latest changes of runs, jobs and nodes in an in-memory ring buffer.
//!
//! Slow readers never block the state machine. They miss changes and are told about the gap.

use std::collections::VecDeque;

use domain::{Change, ChangeId, LogIndex};

/// The oldest changes are evicted when the ring holds this many.
pub const CAPACITY: usize = 65_536;
// A full ring takes at most 4 MiB.
const _: () = assert!(CAPACITY * size_of::<Change>() <= 4 << 20);

/// The result of [`crate::Store::changes_after`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Changes {
    /// Set if the reader fell behind. Changes after the requested id, up to and including this id, may be
    /// missing.
    pub gap: Option<ChangeId>,
    /// Oldest first.
    pub items: Vec<Change>,
    /// The id to pass to the next call.
    pub next: ChangeId,
}

#[derive(Debug, Default)]
pub struct ChangeRing {
    /// The ring holds every change after this id. Earlier changes are no longer available.
    horizon: ChangeId,
    pub changes: VecDeque<Change>,
}

impl ChangeRing {
    /// Creates an empty ring for a state that was restored from the snapshot at `index`.
    pub fn after_snapshot(index: LogIndex) -> Self {
        Self { horizon: ChangeId::end_of(index), changes: VecDeque::new() }
    }

    /// Appends changes, and evicts the oldest ones to make room.
    pub fn extend(&mut self, batch: &[Change]) {
        // Allocate the full capacity once. The operating system commits the pages only when they are written.
        self.changes.reserve_exact(CAPACITY - self.changes.len());

        for part in batch.chunks(CAPACITY) {
            let excess = (self.changes.len() + part.len()).saturating_sub(CAPACITY);
            if let Some(newest_evicted) = self.changes.drain(..excess).next_back() {
                self.horizon = newest_evicted.id;
            }
            self.changes.extend(part);
        }
    }

    pub fn last(&self) -> ChangeId {
        self.changes.back().map_or(self.horizon, |change| change.id)
    }

    /// Returns up to `limit` changes that follow `id`.
    pub fn after(&self, id: ChangeId, limit: usize) -> Changes {
        let first = self.changes.partition_point(|change| change.id <= id);
        let items: Vec<_> = self.changes.range(first..).take(limit).copied().collect();

        let gap = (id < self.horizon).then_some(self.horizon);
        // If there are no items, `next` still moves past the gap, so that the gap is reported only once.
        let next = items.last().map_or(id.max(self.horizon), |change| change.id);
        Changes { gap, items, next }
    }
}
