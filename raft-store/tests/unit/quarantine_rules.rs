//! Tests whose answers a node in quarantine needs.

use openraft::LogId;
use openraft::alias::VoteOf;
use raft_store::TypeConfig;
use raft_store::internals::quarantine::{VoterStatus, needed_learners, recovery_target};

const ME: u64 = 1;

/// The bound when these nodes answer. All follow `leader` in term 4, and node N has N entries.
fn bound_of(voters: u64, leader: u64, sound: &[u64], unsound: &[u64]) -> Option<u64> {
    let answer = |id: &u64| {
        let vote = VoteOf::<TypeConfig>::new_committed(4, leader);
        (*id, VoterStatus { vote, last: Some(LogId::new_term_index(4, *id)), is_healthy: sound.contains(id) })
    };
    let found =
        recovery_target(ME, &(1..=voters).collect(), &sound.iter().chain(unsound).map(answer).collect())?;
    assert_eq!(found.term, 4);
    found.last.map(|last| last.index)
}

#[test]
fn majority_does_not_count_this_node_or_others_in_quarantine() {
    assert_eq!(bound_of(3, 2, &[2], &[]), None);
    assert_eq!(bound_of(3, 2, &[2, 3], &[]), Some(3));
    assert_eq!(bound_of(5, 2, &[2, 3], &[4]), None);
    assert_eq!(bound_of(5, 2, &[2, 3, 4], &[]), Some(4));
    // Node 9 is a learner.
    assert_eq!(bound_of(3, 2, &[2, 9], &[]), None);
}

#[test]
fn majority_must_include_its_leader() {
    assert_eq!(bound_of(5, 5, &[2, 3, 4], &[]), None);
    assert_eq!(bound_of(5, ME, &[2, 3, 4], &[]), Some(4));
}

#[test]
fn only_voter_needs_all_learners() {
    assert_eq!(needed_learners(ME, &[ME].into(), 1..=3), [2, 3]);
    assert_eq!(needed_learners(ME, &[ME, 2, 3].into(), 1..=4), [0; 0]);
}

#[test]
fn answers_of_all_voters_are_enough() {
    assert_eq!(bound_of(3, 2, &[], &[2, 3]), Some(3));
    assert_eq!(bound_of(2, ME, &[2], &[]), Some(2));
}
