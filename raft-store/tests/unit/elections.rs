//! How long a node waits before it starts an election.

use std::time::Duration;

use raft_store::Timings;
use raft_store::internals::elections::{Awaited, patience};

/// Returns the shortest and the longest wait in milliseconds.
fn wait(round_trip_millis: u64, awaited: Awaited) -> [u128; 2] {
    let round_trip = Duration::from_millis(round_trip_millis);
    let micros = |random| patience(Timings::default(), round_trip, awaited, random).as_micros();
    [0.0, 1.0].map(|random| (micros(random) + 500) / 1000)
}

fn heartbeat(silence_millis: u64) -> Awaited {
    Awaited::Heartbeat { usual_silence: Duration::from_millis(silence_millis) }
}

#[test]
fn near_and_punctual_leader_gets_the_configured_time() {
    assert_eq!(wait(1, heartbeat(150)), [600, 720]);
}

#[test]
fn far_or_busy_leader_gets_longer_but_not_without_limit() {
    assert_eq!(wait(300, heartbeat(0)), [1500, 1800]);
    assert_eq!(wait(1, heartbeat(500)), [1500, 1800]);
    assert_eq!(wait(1, heartbeat(60_000)), [3000, 3600]);
}

#[test]
fn election_allows_for_slow_syncs_and_spreads_out_after_failures() {
    let election = |sync, failed_terms| Awaited::Election { sync: Duration::from_secs(sync), failed_terms };

    assert_eq!(wait(0, election(0, 1)), [300, 450]);
    assert_eq!(wait(0, election(3, 1)), [6300, 9450]);
    assert_eq!(wait(0, election(0, 1000)), [300, 1500]);
}
