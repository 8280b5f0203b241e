//! Turns the state in a backup into that of a new cluster. Nobody knows what the old one did after the backup
//! (docs/adr/0077).

use std::collections::BTreeSet;

use cluster_state::{ClusterState, Table};
use domain::{CopyLocation, Digest, LogIndex, NodeId, Refusal, Restore, Timestamp, wrong_state};

use super::RunNumberGaps;
use super::copies::{add_copy, drop_copy};
use crate::Command;

#[derive(Debug, Clone, Default)]
pub struct RestoreOptions {
    pub at: Timestamp,
    pub is_drill: bool,
    pub run_number_gaps: RunNumberGaps,
    /// The blobs on the first node's disk. Those that the backup names are verified.
    pub on_disk: BTreeSet<Digest>,
    /// None if the bucket was not listed.
    pub in_bucket: Option<BTreeSet<Digest>>,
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
    options.run_number_gaps.skip(state);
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

/// A drill has one node, because a node looks for a drill only at its start.
pub(super) fn check_drill(state: &ClusterState, command: &Command) -> Result<(), Refusal> {
    if state.is_drill() && (command.adds_work() || matches!(command, Command::Place(_) | Command::Join(_))) {
        return Err(wrong_state("this cluster", "a drill", "new work or nodes"));
    }
    Ok(())
}
