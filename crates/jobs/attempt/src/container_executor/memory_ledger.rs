//! Decides which attempts must end when the node's memory runs short (docs/adr/0071). Pure. All amounts are in MiB.

use std::collections::BTreeMap;

use domain::AttemptId;

/// The kernel's counters lag a little. Without this margin, an attempt could be stopped at a limit that it keeps.
const TOLERANCE_MIB: u64 = 32;

#[derive(Debug, Clone, Copy)]
pub(super) struct MemoryUse {
    pub(super) used: u64,
    /// What is reserved for the attempt.
    pub(super) share: u64,
    /// More than the share if the attempt may use idle memory.
    pub(super) limit: u64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct NodeMemory {
    pub(super) for_jobs: u64,
    /// What the machine lacks of the free memory that it should keep.
    pub(super) missing_reserve: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Overdraft {
    /// The attempt's containers have no common control group, and together they exceed its limit.
    AboveLimit,
    /// The attempt uses more than its share, and that memory is no longer idle.
    AboveShare,
}

#[derive(Debug, Default)]
pub(super) struct MemoryLedger {
    uses: BTreeMap<AttemptId, MemoryUse>,
    /// The attempts that are being stopped. Their memory is as good as free.
    overdrafts: BTreeMap<AttemptId, Overdraft>,
}

impl MemoryLedger {
    /// Notes a reading. Returns why the attempt must end, if it must.
    pub(super) fn record(
        &mut self,
        attempt: AttemptId,
        reading: MemoryUse,
        node: NodeMemory,
    ) -> Option<Overdraft> {
        self.uses.insert(attempt, reading);
        if reading.used > reading.limit + TOLERANCE_MIB {
            self.overdrafts.entry(attempt).or_insert(Overdraft::AboveLimit);
        } else if self.is_short(node) && self.largest_borrower() == Some(attempt) {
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

    fn largest_borrower(&self) -> Option<AttemptId> {
        let running = self.uses.iter().filter(|(id, _)| !self.overdrafts.contains_key(id));
        let borrowers = running.filter(|(_, one)| one.used.min(one.limit) > one.share);
        borrowers.max_by_key(|(_, one)| one.used - one.share).map(|(id, _)| *id)
    }
}

#[cfg(test)]
mod tests {
    use domain::{JobId, RunId};

    use super::Overdraft::{AboveLimit, AboveShare};
    use super::*;

    /// Takes the use, share and limit of each attempt on a node with 4,000 MiB, and reads each a few times.
    fn decide(attempts: &[[u64; 3]], missing_reserve: u64) -> Vec<Option<Overdraft>> {
        let mut ledger = MemoryLedger::default();
        let mut read_all = |for_jobs, missing_reserve| {
            Vec::from_iter((0..).zip(attempts).map(|(index, &[used, share, limit])| {
                let attempt = AttemptId { job: JobId { run: RunId(1), index }, number: 1 };
                ledger.record(
                    attempt,
                    MemoryUse { used, share, limit },
                    NodeMemory { for_jobs, missing_reserve },
                )
            }))
        };
        read_all(99_000, 0);
        read_all(4000, missing_reserve);
        read_all(4000, missing_reserve)
    }

    #[test]
    fn memory_that_is_reserved_but_unused_is_lent() {
        assert_eq!(decide(&[[3500, 1000, 4000], [400, 3000, 3000]], 0), [None, None]);
    }

    #[test]
    fn only_the_attempt_furthest_above_its_share_ends() {
        let attempts = [[2000, 2000, 2000], [1100, 1000, 4000], [1200, 1000, 4000]];
        assert_eq!(decide(&attempts, 0), [None, None, Some(AboveShare)]);
    }

    #[test]
    fn full_machine_ends_borrowers_and_nobody_else() {
        let attempts = [[1000, 1000, 4000], [1001, 1000, 4000], [510, 500, 500]];
        assert_eq!(decide(&attempts, 9000), [None, Some(AboveShare), None]);
    }

    #[test]
    fn limit_holds_without_the_kernel() {
        assert_eq!(decide(&[[600, 500, 500]], 0), [Some(AboveLimit)]);
    }
}
