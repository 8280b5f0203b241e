//! Decides which attempts must end when the node's memory runs short (docs/adr/0071). Pure. All amounts are in MiB.

use std::collections::BTreeMap;

use domain::AttemptId;

/// The kernel's counters lag a little. Without this margin, an attempt could be stopped at a limit that it keeps.
const TOLERANCE_MIB: u64 = 32;

#[derive(Debug, Clone, Copy)]
pub struct MemoryUse {
    pub used: u64,
    /// What is reserved for the attempt.
    pub share: u64,
    /// More than the share if the attempt may use idle memory.
    pub limit: u64,
    /// A marked attempt may have acted outside, so it is not repeated if it is stopped.
    pub is_marked: bool,
}

#[derive(Debug, Clone, Copy)]
pub struct NodeMemory {
    pub for_jobs: u64,
    /// What the machine lacks of the free memory that it should keep.
    pub missing_reserve: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overdraft {
    /// The attempt's containers have no common control group, and together they exceed its limit.
    AboveLimit,
    /// The attempt uses more than its share, and that memory is no longer idle.
    AboveShare,
}

#[derive(Debug, Default)]
pub struct MemoryLedger {
    uses: BTreeMap<AttemptId, MemoryUse>,
    /// The attempts that are being stopped. Their memory is as good as free.
    overdrafts: BTreeMap<AttemptId, Overdraft>,
}

impl MemoryLedger {
    /// Notes a reading. Returns why the attempt must end, if it must.
    pub fn record(&mut self, attempt: AttemptId, reading: MemoryUse, node: NodeMemory) -> Option<Overdraft> {
        self.uses.insert(attempt, reading);
        if reading.used > reading.limit + TOLERANCE_MIB {
            self.overdrafts.entry(attempt).or_insert(Overdraft::AboveLimit);
        } else if self.is_short(node) && self.first_to_stop() == Some(attempt) {
            self.overdrafts.insert(attempt, Overdraft::AboveShare);
        }
        self.overdrafts.get(&attempt).copied()
    }

    pub(super) fn forget(&mut self, attempt: AttemptId) {
        self.uses.remove(&attempt);
        self.overdrafts.remove(&attempt);
    }

    fn is_short(&self, node: NodeMemory) -> bool {
        let used: u64 = self.uses.values().map(|one| one.used).sum();
        let released = self.overdrafts.keys().filter_map(|id| self.uses.get(id)).map(|one| one.used).sum();
        used.saturating_sub(node.for_jobs + TOLERANCE_MIB).max(node.missing_reserve) > released
    }

    /// Returns the borrower that is furthest above its share. Marked attempts come last.
    fn first_to_stop(&self) -> Option<AttemptId> {
        let running = self.uses.iter().filter(|(id, _)| !self.overdrafts.contains_key(id));
        let borrowers = running.filter(|(_, one)| one.used.min(one.limit) > one.share);
        borrowers.max_by_key(|(_, one)| (!one.is_marked, one.used - one.share)).map(|(id, _)| *id)
    }
}
