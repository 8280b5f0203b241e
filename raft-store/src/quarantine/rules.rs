//! Pure rules that decide when enough voters have answered to cover everything a quarantined node may have
//! lost.
//!
//! A node is in *quarantine* while its log may lack entries or a vote that it has acknowledged.

use std::collections::{BTreeMap, BTreeSet};

use openraft::alias::VoteOf;

use super::LastEntry;
use crate::types::TypeConfig;

/// The vote and the last log entry of another node.
#[derive(Debug, Clone, Copy)]
pub struct VoterStatus {
    pub vote: VoteOf<TypeConfig>,
    pub last: LastEntry,
    /// False if the answering node is also in quarantine.
    pub is_healthy: bool,
}

/// The term and the log entry that a quarantined node must reach. They are upper bounds on the terms it voted
/// in and the entries it helped to commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecoveryTarget {
    pub term: u64,
    pub last: LastEntry,
}

/// Returns the learners that must answer in addition to the voters. They matter only if this node is the sole
/// voter: it commits alone, so any learner may hold an entry that this node has lost.
pub fn needed_learners(me: u64, voters: &BTreeSet<u64>, members: impl Iterator<Item = u64>) -> Vec<u64> {
    let is_only_voter = voters.iter().all(|id| *id == me);
    members.filter(|id| is_only_voter && *id != me).collect()
}

/// Computes the term and entry that this node must reach. Returns None while more answers are needed.
pub fn recovery_target(
    me: u64,
    voters: &BTreeSet<u64>,
    answers: &BTreeMap<u64, VoterStatus>,
) -> Option<RecoveryTarget> {
    // If every voter has answered, no information is missing.
    let all_answered = voters.iter().all(|id| *id == me || answers.contains_key(id));

    // A majority of healthy voters overlaps every quorum that this node was part of.
    let healthy = voters.iter().filter(|id| answers.get(id).is_some_and(|answer| answer.is_healthy));
    let has_majority = healthy.count() > voters.len() / 2;

    // The leader must answer too: it may still count this node's acknowledgement of entries that no other
    // follower has.
    let leader_answered =
        latest_leader(answers).is_none_or(|leader| leader == me || answers.contains_key(&leader));

    let is_enough = all_answered || (has_majority && leader_answered);
    is_enough.then(|| RecoveryTarget {
        term: answers.values().map(|answer| answer.vote.leader_id.term).max().unwrap_or(0),
        last: answers.values().map(|answer| answer.last).max().flatten(),
    })
}

/// Returns the leader of the highest term among the answers. A vote is `committed` once its candidate has
/// won.
fn latest_leader(answers: &BTreeMap<u64, VoterStatus>) -> Option<u64> {
    let elected = answers.values().filter(|answer| answer.vote.committed).map(|answer| answer.vote.leader_id);
    elected.max_by_key(|leader| leader.term).map(|leader| leader.voted_for)
}
