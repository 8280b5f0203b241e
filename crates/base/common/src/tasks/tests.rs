//! Tests the board with a clock that the test moves.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::board::MAX_SUBJECTS;
use super::{MAX_ERROR_CHARS, ProofState, Task, TaskBoard, TaskEvent, TaskHost, TaskOutage};

const MINUTE: Duration = Duration::from_secs(60);
const SUCCESS: Result<(), &str> = Ok(());
const FAILURE: Result<(), &str> = Err("no answer");

#[derive(Debug, Default)]
struct Host {
    time: Mutex<Duration>,
    /// The number of tries in each logged failure, and 0 for a recovery.
    logged: Mutex<Vec<u64>>,
}

impl Host {
    fn pass_minutes(&self, minutes: u32) {
        *self.time.lock() += MINUTE * minutes;
    }
}

impl TaskHost for Host {
    fn elapsed(&self) -> Duration {
        *self.time.lock()
    }

    fn log(&self, _: Task, _: &str, event: TaskEvent<'_>) {
        self.logged.lock().push(if let TaskEvent::Failure { tries, .. } = event { tries } else { 0 });
    }
}

fn board() -> (TaskBoard, Arc<Host>) {
    let host = Arc::new(Host::default());
    (TaskBoard::new(host.clone()), host)
}

fn outage(board: &TaskBoard) -> Option<TaskOutage> {
    board.statuses()[0].outage
}

#[test]
fn failure_lasts_only_when_a_later_try_fails_too() {
    let (board, host) = board();
    board.record(Task::DiskScrub, &FAILURE);
    host.pass_minutes(600);
    assert_eq!(outage(&board), Some(TaskOutage { age: MINUTE * 600, is_lasting: false, others: 0 }));
    board.record(Task::DiskScrub, &FAILURE);
    assert!(outage(&board).unwrap().is_lasting);
    host.pass_minutes(1);
    board.record(Task::DiskScrub, &SUCCESS);
    let status = board.statuses().remove(0);
    assert_eq!(status.outage, None);
    assert_eq!(status.success_age, Some(Duration::ZERO));
    assert_eq!(status.error, Some((MINUTE, "no answer".to_owned())));
    board.record(Task::DiskScrub, &FAILURE);
    assert!(!outage(&board).unwrap().is_lasting);
}

#[test]
fn subject_fails_until_it_succeeds_or_is_gone() {
    let (board, host) = board();
    board.record_for(Task::Polling, "rare", &FAILURE);
    for _ in 0..2 {
        host.pass_minutes(5);
        board.record_for(Task::Polling, "broken", &FAILURE);
        board.record_for(Task::Polling, "sound", &SUCCESS);
    }
    assert_eq!(outage(&board), Some(TaskOutage { age: MINUTE * 5, is_lasting: true, others: 1 }));
    assert_eq!(board.statuses().remove(0).error.unwrap().1, "broken: no answer");
    board.retain_subjects(Task::Polling, |name| name != "broken");
    assert_eq!(board.statuses().remove(0).error.unwrap().1, "rare: no answer");
    board.record_for(Task::Polling, "rare", &SUCCESS);
    assert_eq!(outage(&board), None);
}

#[test]
fn failures_in_separate_elections_expire_and_do_not_add_up() {
    let (board, host) = board();
    board.record(Task::Timers, &FAILURE);
    host.pass_minutes(10);
    board.record(Task::Timers, &FAILURE);
    assert!(!outage(&board).unwrap().is_lasting);
    host.pass_minutes(10);
    assert_eq!(outage(&board), None);
}

#[test]
fn former_leader_keeps_only_its_own_tasks() {
    let board = TaskBoard::default();
    board.record(Task::Polling, &FAILURE);
    board.record(Task::Trash, &FAILURE);
    board.forget_leader_tasks();
    assert_eq!(Vec::from_iter(board.statuses().iter().map(|status| status.task)), [Task::Trash]);
}

#[test]
fn log_thins_out_but_names_the_lasting_failure_and_the_recovery() {
    let (board, host) = board();
    for result in [FAILURE; 12].iter().chain(&[SUCCESS; 2]) {
        board.record(Task::Trash, result);
        host.pass_minutes(1);
    }
    assert_eq!(*host.logged.lock(), [1, 2, 4, 6, 8, 0]);
}

#[test]
fn flood_of_subjects_and_text_is_bounded_and_still_lasts() {
    let (board, host) = board();
    for _ in 0..2 {
        for subject in 0..MAX_SUBJECTS + 5 {
            board.record_failure(Task::Polling, &subject.to_string(), &"äöü\n".repeat(MAX_ERROR_CHARS / 3));
        }
        host.pass_minutes(5);
    }
    assert_eq!(
        outage(&board),
        Some(TaskOutage { age: MINUTE * 10, is_lasting: true, others: MAX_SUBJECTS - 1 })
    );
    let (_, error) = board.statuses().remove(0).error.unwrap();
    assert!(error.chars().count() == MAX_ERROR_CHARS && !error.contains('\n'), "{error}");
}

#[test]
fn names_are_unique() {
    for task in Task::ALL {
        assert_eq!(Task::from_name(task.rules().name), Some(*task));
    }
}

#[test]
fn hung_try_is_a_lasting_failure_until_it_ends() {
    let (board, host) = board();
    let hung = board.watch(Task::DiskBudget, std::future::pending::<()>());
    host.pass_minutes(59);
    assert_eq!(board.statuses(), []);
    host.pass_minutes(2);
    board.record_for(Task::DiskBudget, "another subject", &SUCCESS);
    assert_eq!(outage(&board), Some(TaskOutage { age: MINUTE, is_lasting: true, others: 0 }));
    drop(hung);
    assert_eq!(outage(&board), None);
}

fn proof_state(board: &TaskBoard) -> ProofState {
    board.proofs()[0].1
}

#[test]
fn proof_ages_without_a_try_and_is_renewed_by_the_next() {
    let (board, host) = board();
    board.record_proof(Task::SyncProof, Duration::ZERO);

    let expected =
        [(6, ProofState::Fresh), (7, ProofState::Late), (12, ProofState::Overdue), (30, ProofState::Hung)];
    for (seconds, state) in expected {
        *host.time.lock() = Duration::from_secs(seconds);
        assert_eq!(proof_state(&board), state, "after {seconds} s");
    }
    assert_eq!(board.statuses()[0].error.as_ref().unwrap().1, "no answer for 30 s");
    assert!(outage(&board).unwrap().is_lasting);

    board.record_proof(Task::SyncProof, Duration::ZERO);
    assert_eq!(outage(&board), None);
}

#[test]
fn slow_tries_make_a_proof_overdue_but_never_hung() {
    let (board, host) = board();
    board.record_proof(Task::SyncProof, Duration::ZERO);

    let slow = Duration::from_secs(25);
    for _ in 0..10 {
        *host.time.lock() += slow;
        assert_ne!(proof_state(&board), ProofState::Hung);
        board.record_proof(Task::SyncProof, slow);
    }

    assert_eq!(proof_state(&board), ProofState::Overdue);
    assert_eq!(board.statuses()[0].error.as_ref().unwrap().1, "the last try took 25.0 s");
}

#[test]
fn excused_proof_is_fresh_but_has_not_succeeded() {
    let (board, host) = board();
    board.record_proof(Task::ApplyProof, Duration::ZERO);
    host.pass_minutes(1);

    board.excuse_proof(Task::ApplyProof);

    assert_eq!(proof_state(&board), ProofState::Fresh);
    assert_eq!(board.success_age(Task::ApplyProof), MINUTE);
}
