//! Tests when a snapshot is due.

use cluster_state::ClusterState;
use domain::{JobId, NewJob, NewRun, RunId, SpecBytes, Timestamp};
use raft_store::internals::snapshots::is_due;
use state_machine::{Apply, Command, Entry};

/// A state with this many jobs.
fn with_jobs(jobs: u16) -> ClusterState {
    let mut state = ClusterState::default();
    for number in 0..jobs {
        let id = RunId(u128::from(number) + 1);
        let run = NewRun::new(id, "", vec![NewJob::named("job")], vec![SpecBytes([][..].into())]);
        let command = Command::from(state_machine::SubmitRun {
            key: String::new(),
            digest: [0; 32],
            sender: String::new(),
            run,
            max_open_jobs: u32::MAX,
        });
        state.apply(u64::from(number) + 1, &Entry::new(Timestamp(1), command));
        assert!(state.jobs.contains(&JobId { run: id, index: 0 }));
    }
    state
}

#[test]
fn snapshot_interval_grows_with_the_state() {
    let small = with_jobs(0);
    let large = with_jobs(300);
    for (applied, snapshot, due_small, due_large) in [
        (99, 0, false, false),
        (100, 0, true, false),
        (299, 0, true, false),
        (300, 0, true, true),
        (399, 100, true, false),
        (400, 100, true, true),
    ] {
        assert_eq!(is_due(applied, snapshot, 100, &small), due_small, "{applied} after {snapshot}");
        assert_eq!(is_due(applied, snapshot, 100, &large), due_large, "{applied} after {snapshot}");
    }
    assert!(!is_due(5, 300, 100, &small), "a snapshot that was received may be ahead");
}
