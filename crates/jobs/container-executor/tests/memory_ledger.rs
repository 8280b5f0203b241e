//! Which attempt ends when a node runs short of memory.

use container_executor::memory_ledger::Overdraft::{self, AboveLimit, AboveShare};
use container_executor::memory_ledger::{MemoryLedger, MemoryUse, NodeMemory};
use domain::{AttemptId, JobId, RunId};

/// Takes the use, share and limit of each attempt on a node with 4,000 MiB, and reads each a few times.
fn decide(attempts: &[[u64; 3]], missing_reserve: u64) -> Vec<Option<Overdraft>> {
    decide_with_mark(attempts, missing_reserve, None)
}

/// `marked` is the index of an attempt that has a mark.
fn decide_with_mark(
    attempts: &[[u64; 3]],
    missing_reserve: u64,
    marked: Option<u16>,
) -> Vec<Option<Overdraft>> {
    let mut ledger = MemoryLedger::default();
    let mut read_all = |for_jobs, missing_reserve| {
        Vec::from_iter((0..).zip(attempts).map(|(index, &[used, share, limit])| {
            let attempt = AttemptId { job: JobId { run: RunId(1), index }, number: 1 };
            let reading = MemoryUse { used, share, limit, is_marked: marked == Some(index) };
            ledger.record(attempt, reading, NodeMemory { for_jobs, missing_reserve })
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

#[test]
fn marked_attempt_is_the_last_to_lose_its_memory() {
    let attempts = [[2000, 2000, 2000], [1100, 1000, 4000], [1200, 1000, 4000]];
    assert_eq!(decide_with_mark(&attempts, 0, Some(2)), [None, Some(AboveShare), None]);

    let only_borrower = [[3000, 3000, 3000], [1200, 1000, 4000]];
    assert_eq!(decide_with_mark(&only_borrower, 0, Some(1)), [None, Some(AboveShare)]);
}
