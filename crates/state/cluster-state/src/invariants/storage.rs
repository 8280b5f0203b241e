//! The invariants of logs, artifacts and copies.

use std::collections::BTreeMap;

use domain::CopyLocation;

use super::{Check, check_changes, is_held, violation};
use crate::ClusterState;

/// O-1: `copies` lists exactly the blobs in use, with correct reference counts. No copy is on a removed node.
pub(super) fn copies_match_used_blobs(state: &ClusterState) -> Check {
    let mut used = BTreeMap::new();
    for blob in state.used_blobs().filter(|_| state.replicates_blobs()) {
        *used.entry(blob.digest).or_insert(0_u32) += 1;
    }
    let listed: BTreeMap<_, _> = state.copies.iter().map(|(digest, copies)| (*digest, copies.uses)).collect();
    if listed != used {
        return violation("O-1", format!("listed {listed:?}, used {used:?}"));
    }
    let mut places = state.copies.iter().flat_map(|(_, copies)| copies.places.iter());
    match places.find(|place| matches!(place, CopyLocation::Node(node) if state.keeps_no_copies(*node))) {
        Some(place) => violation("O-1", format!("a copy is on {place:?}, which is a worker or was removed")),
        None => Ok(()),
    }
}

/// O-2: logs and artifacts belong to known attempts, and a shared artifact's size is counted once. Only
/// placed or running jobs wait for their output to be replicated.
pub(super) fn output_belongs_to_attempts(state: &ClusterState) -> Check {
    let logs = state.logs.iter().map(|(id, _)| id).chain(state.open_logs.iter().map(|(id, _)| id));
    let mut owners = logs.chain(state.artifacts.iter().map(|((id, _), _)| id));
    if let Some(id) = owners.find(|id| !state.attempts.contains(id)) {
        return violation("O-2", format!("the unknown attempt {id} has a log or an artifact"));
    }
    if let Some((id, _)) =
        state.deleted_logs.iter().find(|(id, _)| state.logs.contains(id) || state.open_logs.contains(id))
    {
        return violation("O-2", format!("the log of attempt {id} was deleted, but is back"));
    }
    let mut sums = BTreeMap::new();
    let mut shares = BTreeMap::new();
    for ((id, _), entry) in state.artifacts.iter() {
        if *shares.entry(entry.id).and_modify(|others| *others += 1).or_insert(0_u32) == 0 {
            *sums.entry(state.repo_of(id.job.run)).or_insert(0_u64) += entry.pack.stored_bytes();
        }
    }
    let archived = state.history.iter().flat_map(|(_, segment)| segment.outputs.values());
    for (repo, bytes) in archived.flat_map(|output| &output.quota_bytes) {
        *sums.entry(*repo).or_insert(0) += bytes;
    }
    if !state.artifact_shares.iter().eq(shares.iter().filter(|(_, others)| **others > 0)) {
        return violation(
            "O-2",
            format!("artifacts are shared {shares:?}, counted {:?}", state.artifact_shares),
        );
    }
    if !state.artifact_bytes.iter().eq(sums.iter().filter(|(_, sum)| **sum > 0)) {
        return violation("O-2", format!("artifacts take {sums:?}, counted {:?}", state.artifact_bytes));
    }
    match state.copying.iter().find(|(id, ())| !is_held(state, id)) {
        Some((id, ())) => violation("O-2", format!("job {id} waits for copies, but no node holds it")),
        None => Ok(()),
    }
}

/// O-3: the log of an open attempt is copied to a second live node, if the cluster has one.
pub(super) fn open_logs_have_a_follower(state: &ClusterState) -> Check {
    for (id, attempt) in
        state.attempts.iter().filter(|(_, one)| state.replicates_blobs() && one.outcome.is_none())
    {
        let second = state.open_logs.get(id).copied().flatten();
        let is_right = match second {
            Some(second) => {
                second != attempt.node && state.is_peer(second) && state.is_live(CopyLocation::Node(second))
            }
            None => state.log_follower(attempt.node).is_none(),
        };
        if !is_right {
            return violation(
                "O-3",
                format!("the log of {id} on {} has the second node {second:?}", attempt.node),
            );
        }
    }
    Ok(())
}

/// O-4: a sealed log is kept as long as its attempt unless it expires or a maintainer deletes it, and can be replaced only by a longer log.
pub(super) fn sealed_logs_never_shrink(before: &ClusterState, after: &ClusterState) -> Check {
    check_changes(&before.logs, &after.logs, |id, was, now| {
        if after.attempt_with_log(*id).is_some() && now.is_none_or(|now| now.frame_bytes <= was.frame_bytes) {
            return violation("O-4", format!("the log of {id} was {was:?}"));
        }
        Ok(())
    })
}

/// O-5: only attempts that have ended wait for statements. Each rebuild is a known run, listed under its origin, and
/// its files are compared only after it has succeeded.
pub(super) fn provenance_follows_ended_attempts(state: &ClusterState) -> Check {
    let is_open = |id| state.attempts.get(id).is_none_or(|attempt| attempt.outcome.is_none());
    if let Some((id, _)) = state.unsigned.iter().find(|(id, _)| is_open(*id)) {
        return violation("O-5", format!("{id} waits for statements, but has not ended"));
    }
    if state.rebuilds.len() != state.rebuild_origins.len() {
        return violation("O-5", "the two tables of rebuilds differ");
    }
    for ((origin, id), rebuild) in state.rebuilds.iter() {
        let run = state.runs.get(id).filter(|_| state.rebuild_origins.get(id) == Some(origin));
        if run.is_none_or(|run| rebuild.files.is_some() && run.outcome != Some(domain::Outcome::Succeeded)) {
            return violation("O-5", format!("the rebuild {id} of {origin} is {rebuild:?}"));
        }
    }
    Ok(())
}
