//! Proves that this node's disk syncs, and that the node applies what the leader commits (docs/adr/0101).
//! Neither proof adds to the log.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use common::tasks::{PROOF_INTERVAL, Task};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::{Store, WeakStore, upgrade};
use crate::LogStore;
use crate::disk::is_out_of_space;
use crate::members::Members;

/// Syncs the log regularly. Tells `failed` if that has closed the log, because Raft would learn it only at its next
/// write.
pub(super) async fn prove_syncs(members: Arc<Members>, log: LogStore, failed: watch::Sender<Option<String>>) {
    loop {
        let began = Instant::now();
        // The last round has written the mark. So its sync reaches the disk even if the log has no new entries.
        let sync_mark = async {
            let synced = log.sync_mark().await;
            *members.sync_time.lock() = began.elapsed();
            synced
        };
        let sync = async {
            match futures::future::try_join(log.sync(), sync_mark).await {
                // A full disk has a check of its own.
                Err(error) if is_out_of_space(&error) => Ok(()),
                synced => synced.map(drop),
            }
        };
        members.tasks.prove(Task::SyncProof, sync).await;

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
        let term = term_with_leader(&store);

        // The node is not to blame for the time without a leader, or for the faults of an earlier one.
        if std::mem::replace(&mut proven_term, term) != term || term.is_none() {
            store.membership().tasks.excuse_proof(Task::ApplyProof);
        }
        if term.is_some() {
            catch_up_in(term, &store).await;
        }

        drop(store);
        tokio::time::sleep_until(began + PROOF_INTERVAL).await;
    }
}

fn term_with_leader(store: &Store) -> Option<u64> {
    store.live_leader().map(|_| store.inner.leadership.borrow().term)
}

/// Waits until the node has caught up, however long that takes, or until it has lost the leader of `term`.
async fn catch_up_in(term: Option<u64>, store: &Store) {
    let mut caught_up = pin!(store.linearizable_within(Duration::MAX));

    while timeout(PROOF_INTERVAL, &mut caught_up).await.is_err() && term_with_leader(store) == term {
        let why = format!("it is still at entry {}", *store.applied().borrow());
        store.membership().tasks.record_failure(Task::ApplyProof, "", &why);
    }
}
