//! Maps the index of each log entry to its place in the journal. This file does no I/O.

use std::collections::VecDeque;

use openraft::alias::LogIdOf;

use super::record::LogSummary;
use crate::types::TypeConfig;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FramePosition {
    /// The frame's log position: a byte offset across all of the journal's files.
    pub at: u64,
    /// The size of the whole frame.
    pub bytes: u32,
}

/// The journal's in-memory index. It is rebuilt from the files at startup and updated with every write.
#[derive(Debug, Default)]
pub(super) struct JournalIndex {
    pub summary: LogSummary,
    /// The log index of the entry at `positions[0]`.
    pub first: u64,
    pub positions: VecDeque<FramePosition>,
}

impl JournalIndex {
    /// Records where a newly appended entry is stored.
    pub(super) fn push(&mut self, id: LogIdOf<TypeConfig>, position: FramePosition) {
        if self.positions.is_empty() {
            self.first = id.index;
        }
        self.positions.push_back(position);
        self.summary.last = Some(id);
    }

    /// Whether an entry with this index may be appended next.
    pub(super) fn follows(&self, index: u64) -> bool {
        self.summary.last.is_none_or(|last| last.index + 1 == index)
    }

    /// Drops the entries after `last`.
    pub(super) fn truncate_after(&mut self, last: Option<LogIdOf<TypeConfig>>) {
        let kept = last.map_or(0, |last| last.index + 1).saturating_sub(self.first);
        self.positions.truncate(usize::try_from(kept).unwrap_or(usize::MAX));
        self.summary.last = last;
    }

    /// Drops the entries up to and including `id`, which may lie beyond the end of the log.
    pub(super) fn purge(&mut self, id: LogIdOf<TypeConfig>) {
        let purged_count = (id.index + 1).saturating_sub(self.first).min(self.positions.len() as u64);
        self.positions.drain(..usize::try_from(purged_count).unwrap_or(usize::MAX));
        self.first = self.first.max(id.index + 1);

        self.summary.purged = Some(id);
        if self.summary.last.is_none_or(|last| last.index < id.index) {
            self.summary.last = Some(id);
        }
    }

    pub(super) fn position(&self, index: u64) -> Option<FramePosition> {
        let offset = index.checked_sub(self.first)?;
        self.positions.get(usize::try_from(offset).ok()?).copied()
    }

    /// Returns the indexes of the stored entries.
    pub(super) fn range(&self) -> std::ops::Range<u64> {
        self.first..self.first + self.positions.len() as u64
    }
}
