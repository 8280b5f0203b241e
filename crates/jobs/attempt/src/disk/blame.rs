//! Decides which attempts fill a disk (docs/adr/0055). Pure.

use std::cmp::Reverse;

/// Attempts are stopped when this part of the minimum is free. Above it, running work may finish.
const STOP_DIVISOR: u64 = 2;
/// With this part of the minimum free, writes have probably failed.
const EXHAUSTED_DIVISOR: u64 = 16;

/// What one attempt takes of whatever the disk is short of. Inodes count as bytes here.
#[derive(Debug, Clone, Copy, Default)]
pub struct Consumer {
    pub used: u64,
    /// The growth of `used` since the disk was last measured with enough room.
    pub grown: u64,
    /// What its job has asked for.
    pub reserved: u64,
    /// The part of `used` that is its log, or will be.
    pub output: u64,
}

#[derive(Debug, Clone, Copy)]
pub struct Room {
    pub free: u64,
    /// `raft.min_free_mib`, in bytes.
    pub min_free: u64,
}

impl Room {
    pub(super) fn is_short(self) -> bool {
        self.free < self.min_free / STOP_DIVISOR
    }

    pub(super) fn is_exhausted(self) -> bool {
        self.free < self.min_free / EXHAUSTED_DIVISOR
    }

    /// A log outlives its attempt, and sealing it takes its size again. One that cannot be sealed would keep its
    /// node from working until its run is deleted.
    pub(super) fn is_too_small_for_log(self, bytes: u64) -> bool {
        self.is_large(bytes) && self.free < self.min_free.saturating_add(bytes)
    }

    /// An attempt starts only with `min_free`, so one that makes the disk short by itself takes this much.
    fn is_large(self, bytes: u64) -> bool {
        self.min_free > 0 && bytes >= self.min_free - self.min_free / STOP_DIVISOR
    }
}

/// Returns the indexes of the attempts that fill the disk, the fastest first. `shrinkage` is the space that the disk
/// has lost while they have grown.
pub fn find_suspects(all: &[Consumer], room: Room, shrinkage: u64) -> Vec<usize> {
    let indexes = 0..all.len();
    if !room.is_short() {
        let fills = |one: &Consumer| {
            // A neighbour that has stopped growing is not the cause, however large it is.
            let growing = all.iter().filter(|other| other.grown >= one.grown / 2);
            let used: u64 = growing.map(|other| other.used).sum();
            room.is_too_small_for_log(one.output) && one.output >= used / 2
        };
        return indexes.filter(|index| fills(&all[*index])).collect();
    }
    // Something else fills the disk, such as images or another program.
    if all.iter().map(|one| one.grown).sum::<u64>() < shrinkage / 2 {
        return Vec::new();
    }
    let fastest = all.iter().filter(|one| one.used > one.reserved).map(|one| one.grown).max().unwrap_or(0);
    let fills =
        |one: &Consumer| room.is_large(one.used) && one.used > one.reserved && one.grown > fastest / 2;
    let mut suspects = Vec::from_iter(indexes.filter(|index| fills(&all[*index])));
    suspects.sort_by_key(|index| Reverse(all[*index].grown));
    suspects
}
