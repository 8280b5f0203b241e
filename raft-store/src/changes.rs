//! Keeps the latest changes of runs, jobs and nodes in an in-memory ring buffer.
//!
//! Slow readers never block the state machine. They miss changes and are told about the gap.

use std::collections::VecDeque;

use domain::{Change, ChangeId, LogIndex};

/// The oldest changes are evicted when the ring holds this many.
const CAPACITY: usize = 65_536;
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
pub(crate) struct ChangeRing {
    /// The ring holds every change after this id. Earlier changes are no longer available.
    horizon: ChangeId,
    changes: VecDeque<Change>,
}

impl ChangeRing {
    /// Creates an empty ring for a state that was restored from the snapshot at `index`.
    pub(crate) fn after_snapshot(index: LogIndex) -> Self {
        Self { horizon: ChangeId::end_of(index), changes: VecDeque::new() }
    }

    pub(crate) fn extend(&mut self, batch: &[Change]) {
        // Allocate the full capacity once. The operating system commits the pages only when they are written.
        self.changes.reserve_exact(CAPACITY - self.changes.len());
        for part in batch.chunks(CAPACITY) {
            let excess = (self.changes.len() + part.len()).saturating_sub(CAPACITY);
            if let Some(last) = self.changes.drain(..excess).next_back() {
                self.horizon = last.id;
            }
            self.changes.extend(part);
        }
    }

    pub(crate) fn last(&self) -> ChangeId {
        self.changes.back().map_or(self.horizon, |change| change.id)
    }

    pub(crate) fn after(&self, id: ChangeId, limit: usize) -> Changes {
        let first = self.changes.partition_point(|change| change.id <= id);
        let items: Vec<_> = self.changes.range(first..).take(limit).copied().collect();
        let next = items.last().map_or(id.max(self.horizon), |change| change.id);
        Changes { gap: (id < self.horizon).then_some(self.horizon), items, next }
    }
}

#[cfg(test)]
mod tests {
    use domain::{ChangeSubject, NodeChange, NodeId, Timestamp};

    use super::*;

    fn id(index: usize) -> ChangeId {
        ChangeId { index: index as u64, ordinal: 0 }
    }

    fn changes(indices: std::ops::RangeInclusive<usize>) -> Vec<Change> {
        let subject = ChangeSubject::Node { node: NodeId(1), drains: false, how: NodeChange::Lost };
        indices.map(|index| Change { id: id(index), at: Timestamp(0), subject }).collect()
    }

    #[test]
    fn reader_finds_a_gap_only_if_it_missed_a_change() {
        let mut ring = ChangeRing::default();
        ring.extend(&changes(1..=3));
        assert_eq!(ring.after(id(0), 2), Changes { gap: None, items: changes(1..=2), next: id(2) });
        assert_eq!(ring.after(id(9), 2), Changes { gap: None, items: Vec::new(), next: id(9) });
        ring.extend(&changes(4..=CAPACITY + 10));
        assert_eq!((ring.changes.capacity(), ring.last()), (CAPACITY, id(CAPACITY + 10)));
        assert_eq!(ring.after(id(10), 1), Changes { gap: None, items: changes(11..=11), next: id(11) });
        assert_eq!(ring.after(id(9), 1).gap, Some(id(10)));
    }

    #[test]
    fn gap_of_a_snapshot_is_reported_once() {
        let ring = ChangeRing::after_snapshot(7);
        let first = ring.after(id(7), 1);
        assert_eq!((first.gap, ring.after(first.next, 1).gap), (Some(ring.last()), None));
    }
}
