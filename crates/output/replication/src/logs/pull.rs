//! Replicates running attempts' logs from other nodes, when this node is assigned as their replica.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::time::Duration;

use cluster_state::ClusterState;
use domain::{AttemptId, NodeId};
use futures::StreamExt;
use parking_lot::Mutex;
use storage::blobs::ByteStream;
use storage::logs::Cursor;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use traced::blocking;

use super::serve::{LogRequest, Mode};
use crate::ClusterStorage;

/// How often the replicated state is polled. Waking on every Raft entry would slow down a busy node.
const STATE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Retry delay after a write to this node's disk has failed, or the disk was full.
const DISK_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Free disk space needed to start or resume a log replica. It exceeds the size of one write.
const MIN_FREE_BYTES: u64 = 1 << 20;

/// The attempts whose logs this node is currently replicating.
pub(super) type ActivePulls = Mutex<BTreeSet<AttemptId>>;

impl ClusterStorage {
    pub(super) async fn pull_logs(&self, pulling: &ActivePulls) -> Infallible {
        let mut pulls = JoinSet::new();
        let mut seen = None;
        loop {
            while let Some(ended) = pulls.try_join_next() {
                match ended.map_err(tokio::task::JoinError::try_into_panic) {
                    Ok(attempt) => drop(pulling.lock().remove(&attempt)),
                    Err(Ok(panic)) => std::panic::resume_unwind(panic),
                    Err(Err(_cancelled)) => {}
                }
                seen = None;
            }
            let state = self.parts.replica.state();
            let hash = state.open_logs.content_hash();
            if seen.replace(hash) != Some(hash) {
                for ((first, job), ()) in state.held.iter() {
                    if let Some(attempt) = state.jobs.get(job).map(|record| record.attempt_id(*job))
                        && self.is_log_replica(&state, attempt)
                        && (state.is_worker(*first) || self.replicates_logs())
                        && pulling.lock().insert(attempt)
                    {
                        pulls.spawn(Pull { storage: self.clone(), attempt, first: *first }.run());
                    }
                }
            }
            drop(state);
            sleep(STATE_POLL_INTERVAL).await;
        }
    }

    fn is_log_replica(&self, state: &ClusterState, attempt: AttemptId) -> bool {
        state.open_logs.get(&attempt) == Some(&Some(self.parts.node))
            && state.attempts.get(&attempt).is_some_and(|attempt| attempt.outcome.is_none())
    }
}

struct Pull {
    storage: ClusterStorage,
    attempt: AttemptId,
    first: NodeId,
}

impl Pull {
    async fn run(self) -> AttemptId {
        let mut warned = false;
        while self.is_wanted()
            && let Err(error) = self.copy().await
        {
            if !std::mem::replace(&mut warned, true) {
                tracing::warn!(attempt = %self.attempt, %error, "cannot write the copy of a log; retrying");
            }
            sleep(DISK_RETRY_DELAY).await;
        }
        self.attempt
    }

    fn is_wanted(&self) -> bool {
        self.storage.is_log_replica(&self.storage.parts.replica.state(), self.attempt)
    }

    /// Appends the log's new frames to the local replica while the attempt runs and this node is its replica.
    /// Fails only on local disk errors.
    async fn copy(&self) -> io::Result<()> {
        let parts = self.storage.parts.clone();
        let attempt = self.attempt;
        let (mut writer, mut cursor) = blocking(move || {
            parts.blobs.check_free_space(MIN_FREE_BYTES)?;
            parts.log_copies.copy_writer(attempt)
        })
        .await?;
        let is_worker = self.storage.parts.replica.state().is_worker(self.first);
        let mut room = if is_worker { self.storage.max_log_bytes_of_worker() } else { u64::MAX };
        let mut is_synced = false;
        while self.is_wanted() {
            let request = LogRequest { attempt, selection: cursor.resume(), mode: Mode::Follow };
            if room > 0
                && let Some(mut pieces) = self.wait_for(self.storage.request_log(self.first, request)).await
            {
                while room > 0
                    && let Some(frames) = self.wait_for(next_frames(&mut pieces, &mut cursor)).await.flatten()
                {
                    room = room.saturating_sub(frames.len() as u64);
                    let parts = self.storage.parts.clone();
                    writer = blocking(move || {
                        // Leave room to seal the replica. Otherwise it would keep its space until its run is deleted.
                        let sealing = writer.file_bytes()? + frames.len() as u64 + MIN_FREE_BYTES;
                        parts.blobs.check_free_space(frames.len() as u64 + sealing)?;
                        writer.append(&frames)
                    })
                    .await?;
                    is_synced = false;
                }
            }
            // If the stream ended because the log was sealed, this pause lets the local state catch up.
            sleep(STATE_POLL_INTERVAL).await;
            if !is_synced && !self.storage.is_safely_sealed(&self.storage.parts.replica.state(), attempt) {
                writer = blocking(move || writer.sync().map(|()| writer)).await?;
                is_synced = true;
            }
        }
        Ok(())
    }

    /// Waits for a response from the attempt's node. Returns None on an error, or if the node is silent and
    /// the replica is no longer needed.
    async fn wait_for<T>(&self, answer: impl Future<Output = io::Result<T>>) -> Option<T> {
        let mut answer = std::pin::pin!(answer);
        loop {
            match timeout(STATE_POLL_INTERVAL * 2, &mut answer).await {
                Ok(Ok(answer)) => return Some(answer),
                Ok(Err(error)) => tracing::debug!(attempt = %self.attempt, %error, "cannot pull a log"),
                Err(_) if self.is_wanted() => continue,
                Err(_) => {}
            }
            return None;
        }
    }
}

async fn next_frames(pieces: &mut ByteStream, cursor: &mut Cursor) -> io::Result<Option<Vec<u8>>> {
    while let Some(piece) = pieces.next().await {
        let frames = cursor.push(&piece?)?;
        if !frames.is_empty() {
            return Ok(Some(frames));
        }
    }
    Ok(None)
}
