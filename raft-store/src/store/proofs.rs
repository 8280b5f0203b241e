//! Proves that this node's disk syncs, and that the node applies what the leader commits (docs/adr/0101).
//! Neither proof adds to the log.

use std::sync::Arc;

use common::tasks::{PROOF_INTERVAL, SLOWEST_PROOF, Task};
use tokio::sync::watch;
use tokio::time::Instant;

use super::{WeakStore, upgrade};
use crate::LogStore;
use crate::disk::is_out_of_space;
use crate::members::Members;

/// Syncs the log regularly. Tells `failed` if that has closed the log, because Raft would learn it only at its next
/// write.
pub(super) async fn prove_syncs(members: Arc<Members>, log: LogStore, failed: watch::Sender<Option<String>>) {
    loop {
        let began = Instant::now();
        let sync = async {
            match log.sync().await {
                // A full disk has a check of its own.
                Err(error) if is_out_of_space(&error) => Ok(()),
                synced => synced,
            }
        };
        members.tasks.prove(Task::SyncProof, sync).await;
        *members.sync_time.lock() = began.elapsed();

        if let Err(error) = log.check_writable() {
            failed.send_replace(Some(error.to_string()));
            return;
        }
        tokio::time::sleep_until(began + PROOF_INTERVAL).await;
    }
}

/// Catches up with the leader regularly. Like every read that does so, this renews the proof.
pub(super) async fn prove_applying(weak: WeakStore) {
    let mut proven_term = None;

    while let Some(store) = upgrade(&weak) {
        let began = Instant::now();
        let tasks = &store.membership().tasks;
        let term = store.inner.leadership.borrow().term;
        let has_leader = store.live_leader().is_some();

        // The node is not to blame for the time without a leader, or for the faults of an earlier one.
        if proven_term.replace(term) != Some(term) || !has_leader {
            tasks.excuse_proof(Task::ApplyProof);
        }
        if has_leader && store.linearizable_within(SLOWEST_PROOF).await.is_err() {
            let applied = *store.applied().borrow();
            let why = format!("it has not caught up with the leader, and is at entry {applied}");
            tasks.record_failure(Task::ApplyProof, "", &why);
        }

        drop(store);
        tokio::time::sleep_until(began + PROOF_INTERVAL).await;
    }
}
