//! The order, limits and backoff of the outbox's messages.

use std::time::Duration;

use actors::internals::{BACKOFF, Failure, Lanes, MAX_REQUESTS, MAX_REQUESTS_PER_SERVER, Queued};
use tokio::time::Instant;

/// A commit status, whose lane is a repository and whose key is a run.
type Status = Queued<u128, u128, ()>;

fn waiting(run: u128, repo: u128, server: &str) -> Status {
    Queued {
        lane: repo,
        key: run,
        subject: run.to_string(),
        shared_server: Some(server.to_owned()),
        detail: (),
    }
}

fn runs(taken: &[Status]) -> Vec<u128> {
    taken.iter().map(|one| one.key).collect()
}

#[test]
fn statuses_of_one_repository_are_sent_one_at_a_time() {
    let mut lanes = Lanes::default();
    let now = Instant::now();
    let all = [waiting(1, 1, "a"), waiting(2, 1, "a"), waiting(3, 2, "a")];
    assert_eq!(runs(&lanes.take_sendable(all.clone(), now)), [1, 3]);
    assert_eq!(runs(&lanes.take_sendable(all.clone(), now)), [] as [u128; 0]);
    lanes.record_done(&1, &1);
    assert_eq!(runs(&lanes.take_sendable(all[1..].to_vec(), now)), [2]);
}

#[test]
fn server_that_hangs_does_not_block_others() {
    let mut lanes = Lanes::default();
    let now = Instant::now();
    let hanging = (0..100).map(|n| waiting(n, n, "hangs"));
    assert_eq!(lanes.take_sendable(hanging.clone(), now).len(), MAX_REQUESTS_PER_SERVER);
    let all = hanging.chain([waiting(500, 500, "answers")]);
    assert_eq!(runs(&lanes.take_sendable(all, now)), [500]);
    let many = (1000..2000).map(|n| waiting(n, n, &n.to_string()));
    assert_eq!(lanes.take_sendable(many, now).len(), MAX_REQUESTS - MAX_REQUESTS_PER_SERVER - 1);
}

#[test]
fn pauses_grow_to_minutes_and_are_never_shorter_than_asked() {
    let mut lanes = Lanes::default();
    let now = Instant::now();
    let one = || [waiting(1, 1, "a")];
    let seconds = |seconds| Duration::from_secs(seconds);
    let failed = |lanes: &mut Lanes<_, _>, retry_after, jitter| {
        lanes.record_failure(1, 1, Failure::Receiver(seconds(retry_after)), jitter, now)
    };
    assert_eq!(failed(&mut lanes, 0, 1.0), seconds(1));
    assert_eq!(failed(&mut lanes, 0, 0.0), seconds(1));
    assert_eq!(failed(&mut lanes, 0, 1.0), seconds(4));
    assert_eq!(failed(&mut lanes, 60, 1.0), seconds(60));
    assert!(lanes.take_sendable(one(), now + seconds(59)).is_empty());
    assert_eq!(lanes.take_sendable(one(), now + seconds(60)).len(), 1);
    for _ in 0..40 {
        failed(&mut lanes, 0, 1.0);
    }
    assert_eq!(failed(&mut lanes, 0, 1.0), BACKOFF.limit);
    assert_eq!(failed(&mut lanes, 3600, 1.0), seconds(3600));
    lanes.record_done(&1, &1);
    assert_eq!(failed(&mut lanes, 0, 1.0), seconds(1), "the pauses start again");
}

#[test]
fn refused_status_blocks_its_commit_and_not_its_repository() {
    let mut lanes = Lanes::default();
    let mut now = Instant::now();
    let same_commit = Queued { subject: "1".to_owned(), ..waiting(2, 1, "a") };
    let all = [waiting(1, 1, "a"), same_commit, waiting(3, 1, "a")];
    let mut pauses = Vec::new();
    for _ in 0..4 {
        assert_eq!(runs(&lanes.take_sendable(all[..1].to_vec(), now)), [1]);
        let pause = lanes.record_failure(1, 1, Failure::Message, 1.0, now);
        pauses.push(pause.as_secs());
        now += pause;
    }
    assert_eq!(pauses, [1, 2, 4, 8], "without others, it is retried as usual");
    lanes.take_sendable(all.clone(), now);
    lanes.record_failure(1, 1, Failure::Message, 1.0, now);
    assert!(lanes.take_sendable(all.clone(), now + Duration::from_secs(1)).is_empty());
    now += Duration::from_secs(2);
    assert_eq!(runs(&lanes.take_sendable(all.clone(), now)), [3], "later statuses of the same commit wait");
    lanes.record_done(&1, &3);
    assert_eq!(runs(&lanes.take_sendable(all[..2].to_vec(), now + Duration::from_secs(14))), [1]);
}

#[test]
fn a_server_that_refuses_everything_is_asked_less_and_less() {
    let mut lanes = Lanes::default();
    let now = Instant::now();
    let mut later = now;
    for run in 0..12 {
        later += BACKOFF.limit;
        assert_eq!(lanes.take_sendable([waiting(run, 1, "a")], later).len(), 1);
        lanes.record_failure(1, run, Failure::Message, 1.0, later);
    }
    assert!(lanes.take_sendable([waiting(99, 1, "a")], later + BACKOFF.limit - BACKOFF.first).is_empty());
    lanes.retain_keys(|_| false);
    assert!(lanes.key_pauses.is_empty());
}

#[test]
fn subjects_take_turns_after_unclear_failures_and_keep_their_own_order() {
    let mut lanes = Lanes::default();
    let mut now = Instant::now();
    let same_subject = Queued { subject: "1".to_owned(), ..waiting(2, 1, "a") };
    let all = [waiting(1, 1, "a"), same_subject, waiting(3, 1, "a")];
    for expected in [1, 3, 1, 3] {
        assert_eq!(runs(&lanes.take_sendable(all.clone(), now)), [expected]);
        let pause = lanes.record_failure(1, expected, Failure::Unclear(Duration::ZERO), 1.0, now);
        assert!(lanes.take_sendable(all.clone(), now).is_empty(), "the whole lane waits");
        now += pause;
    }
}

#[test]
fn lanes_without_a_shared_server_do_not_wait_for_each_other() {
    let all = (0..100).map(|n| Queued { shared_server: None, ..waiting(n, n, "") });
    assert_eq!(Lanes::default().take_sendable(all, Instant::now()).len(), 100);
}
