//! Turns the state in a backup into that of a new cluster. Nobody knows what the old one did after the backup
//! (docs/adr/0077).

use std::collections::BTreeSet;

use cluster_state::{ClusterState, Table};
use domain::planted_bugs::{Rule, is_lifted};
use domain::{CopyLocation, Digest, LogIndex, NodeId, Refusal, Restore, Timestamp, shared_str, wrong_state};

use super::copies::{add_copy, drop_copy};
use crate::Command;

/// Covers a burst of runs just after the backup, and a clock that is somewhat behind.
const MIN_RUN_NUMBER_GAP: u64 = 1000;

#[derive(Debug, Clone, Default)]
pub struct RestoreOptions {
    pub at: Timestamp,
    pub is_drill: bool,
    /// How many run numbers the old cluster may have given out since the backup.
    pub run_number_gap: u64,
    /// The blobs on the first node's disk. Those that the backup names are verified.
    pub on_disk: BTreeSet<Digest>,
    /// None if the bucket was not listed.
    pub in_bucket: Option<BTreeSet<Digest>>,
}

impl RestoreOptions {
    /// Allows for one run in each second. The gap grows with time, so that a second restore of one backup also passes
    /// the numbers of the first.
    #[must_use]
    pub fn default_gap(backup_at: Timestamp, now: Timestamp) -> u64 {
        MIN_RUN_NUMBER_GAP + now.millis_since(backup_at) / 1000
    }
}

/// Prepares the state of the backup that ends with the entry `index`. Call [`crate::recover`] next.
pub fn prepare_restore(state: &mut ClusterState, index: LogIndex, node: NodeId, options: &RestoreOptions) {
    state.now = state.now.max(options.at);
    state.restore.insert(
        (),
        Restore { at: state.now, is_drill: options.is_drill, has_listed_bucket: options.in_bucket.is_some() },
    );
    locate_copies(state, node, options);
    state.unlisted_backups.insert(index, state.now);
    // Somebody may find that a later backup was the right one.
    let found = options.on_disk.iter().chain(options.in_bucket.iter().flatten());
    let later = Vec::from_iter(found.filter(|digest| !state.copies.contains(digest)).copied());
    state.keep_for_backups(later, index..index + 1);
    skip_run_numbers(state, options.run_number_gap);
    // The old cluster may have sent newer statuses and messages since.
    state.outbox = Table::default();
    state.job_outbox = Table::default();
    state.commit_outbox = Table::default();
    state.deployment_outbox = Table::default();
    state.unsent_statuses = Table::default();
    state.notifications = Table::default();
}

fn locate_copies(state: &mut ClusterState, node: NodeId, options: &RestoreOptions) {
    for (id, _) in state.caches.clone().iter().filter(|(_, cache)| options.on_disk.contains(&cache.digest)) {
        state.caches.update(id, |cache| cache.node = node);
    }
    for (digest, _) in state.copies.clone().iter() {
        if options.on_disk.contains(digest) {
            // The old cluster owns the bucket, and may delete from it.
            drop_copy(state, digest, CopyLocation::Bucket);
            add_copy(state, digest, CopyLocation::Node(node));
            continue;
        }
        match options.in_bucket.as_ref().map(|found| found.contains(digest)) {
            Some(true) => add_copy(state, digest, CopyLocation::Bucket),
            Some(false) => drop_copy(state, digest, CopyLocation::Bucket),
            None => {}
        }
    }
}

fn skip_run_numbers(state: &mut ClusterState, gap: u64) {
    if gap == 0 || is_lifted(Rule::RunNumberGap) {
        return;
    }
    // Workflows that are newer than the backup begin at the entry without a path.
    for (id, _) in state.repos.clone().iter() {
        let key = (*id, shared_str(""));
        state.workflow_runs.insert(key.clone(), state.workflow_runs.get(&key).copied().unwrap_or(0));
    }
    state.workflow_runs.update_all(|last| *last += gap);
    state.repos.update_all(|repo| repo.next_number += gap);
    state.ad_hoc_number += gap;
}

/// A drill has one node, because a node looks for a drill only at its start.
pub(super) fn check_drill(state: &ClusterState, command: &Command) -> Result<(), Refusal> {
    if state.is_drill() && (command.adds_work() || matches!(command, Command::Place(_) | Command::Join(_))) {
        return Err(wrong_state("this cluster", "a drill", "new work or nodes"));
    }
    Ok(())
}
