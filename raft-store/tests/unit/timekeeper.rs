//! Tests how the leader chooses the cluster's time.

use domain::Timestamp;
use raft_store::internals::members::choose;

fn chosen(hours: &[u64], voters: usize, so_far: u64) -> Option<u64> {
    const HOUR: u64 = 3600 * 1000;
    let times = Vec::from_iter(hours.iter().map(|hour| Timestamp(hour * HOUR)));
    choose(&times, voters, Timestamp(so_far * HOUR)).map(|time| time.0 / HOUR)
}

#[test]
fn majority_outvotes_the_leader_and_the_stored_time() {
    assert_eq!(chosen(&[9000, 100, 100], 3, 9000), Some(100));
    assert_eq!(chosen(&[1, 100, 100, 100, 1], 5, 1), Some(100));
}

#[test]
fn without_a_majority_the_clock_that_has_not_jumped_wins() {
    assert_eq!(chosen(&[9000, 100], 3, 99), Some(100));
    assert_eq!(chosen(&[9000, 100], 1, 99), Some(100), "a learner is a witness");
    assert_eq!(chosen(&[9000, 9000, 100], 5, 99), Some(100), "two of five are no majority");
}

#[test]
fn only_a_sole_voter_sets_the_time_alone() {
    assert_eq!(chosen(&[9000], 3, 99), None);
    assert_eq!(chosen(&[9000], 1, 99), Some(9000));
}
