//! Replicates an attempt's log, artifacts and caches before its result is reported.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use cluster_state::ReplicaPolicy;
use domain::{Blob, CopyLocation, Digest, NodeId};
use futures::{StreamExt, TryStreamExt, stream};
use metrics::counter;
use state_machine::{AttemptReport, Command, FinishAttempt, Progress};
use tokio::time::Instant;

use crate::ClusterStorage;
use crate::bulk::{BulkRequest, FetchError};
use crate::metrics::FINISHED_WITHOUT_COPIES;
use crate::replicate::{MAX_CONCURRENT_COPIES, ReplicationResult};

/// Delay before a failed replication is retried.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// A worker's upload ends after this long without data.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

impl ClusterStorage {
    /// Seals an attempt's log and waits until all its output is replicated. Returns the command that reports
    /// the result, with a warning if copies are still missing after `copy_timeout`.
    pub async fn finish(&self, end: AttemptReport) -> Command {
        let Some(mut blobs) = self.output_blobs(&end) else { return Command::Report(end) };
        let mut failures = BTreeSet::new();
        let log = self.seal_own_log(end.attempt).await.unwrap_or_else(|error| {
            failures.insert(format!("cannot seal the log: {error}"));
            None
        });
        blobs.extend(log.map(|log| log.blob));
        let mut copies = Vec::new();
        if !self.is_worker() {
            for (_, spread) in self.replicate_until_timeout(blobs).await {
                copies.extend(spread.created);
                failures.extend(spread.failures);
            }
        }
        let warning = self.warn_of_missing_copies(&end, failures);
        FinishAttempt { report: Box::new(end), log, copies, warning }.into()
    }

    /// Fetches a blob from a worker, even if the cluster has it. A worker that only knows a digest must not get the
    /// blob attached to its job, and so be allowed to read it.
    pub async fn take_from_worker(&self, worker: NodeId, blob: Blob) -> Result<(), FetchError> {
        let bytes =
            self.parts.peers.fetch(worker, BulkRequest::Range { blob, start: 0, end: blob.size }).await?;
        let bytes = stream::try_unfold(bytes, |mut bytes| async {
            let piece = tokio::time::timeout(STALL_TIMEOUT, bytes.try_next()).await??;
            io::Result::Ok(piece.map(|piece| (piece, bytes)))
        });
        Ok(self.parts.blobs.receive(blob, bytes.boxed()).await?)
    }

    /// Returns the most that this node stores of one log of a worker, whose `runner.max_log_bytes` is its peer's.
    #[must_use]
    pub fn max_log_bytes_of_worker(&self) -> u64 {
        self.parts.logs.max_file_bytes().saturating_mul(2)
    }

    /// Replicates blobs that this node has taken. Returns all their copies, and why some are missing.
    pub async fn replicate_taken(
        &self,
        blobs: BTreeSet<Blob>,
    ) -> (Vec<(Digest, CopyLocation)>, BTreeSet<String>) {
        let mut copies = Vec::new();
        let mut failures = BTreeSet::new();
        for (blob, spread) in self.replicate_until_timeout(blobs).await {
            copies.extend(spread.created.into_iter().chain([(blob.digest, self.local_place())]));
            failures.extend(spread.failures);
        }
        (copies, failures)
    }

    async fn replicate_until_timeout(&self, blobs: BTreeSet<Blob>) -> Vec<(Blob, ReplicationResult)> {
        let deadline = Instant::now() + self.copy_timeout();
        let all =
            stream::iter(blobs).map(|blob| async move { (blob, self.replicate_until(blob, deadline).await) });
        all.buffer_unordered(MAX_CONCURRENT_COPIES).collect().await
    }

    /// Returns the blobs of an attempt's artifacts and caches. None if the report need not wait for
    /// replication.
    fn output_blobs(&self, end: &AttemptReport) -> Option<BTreeSet<Blob>> {
        let state = self.parts.replica.state();
        let Progress::Finished { artifacts: files, .. } = &end.what else { return None };
        // A worker cannot seal a log later, so it sends it even if the attempt was declared lost.
        if self.is_worker() {
            return Some(BTreeSet::new());
        }
        let attempt = state
            .attempts
            .get(&end.attempt)
            .filter(|one| state.replicates_blobs() && one.outcome.is_none())?;
        let packs = state.artifacts_of(end.attempt).flat_map(|(_, entry)| entry.pack.blobs());
        // Cache entries do not record their attempt, so this also includes caches that the repository's other
        // jobs saved on this node meanwhile.
        let repo = state.runs.get(&end.attempt.job.run).and_then(|run| run.repo);
        let caches = repo.into_iter().flat_map(|repo| state.caches_of(repo)).map(|(_, cache)| cache);
        let caches = caches.filter(|cache| cache.node == end.node && cache.created_at >= attempt.placed_at);
        Some(
            files
                .iter()
                .map(|file| file.blob())
                .chain(packs)
                .chain(caches.map(|cache| cache.blob()))
                .collect(),
        )
    }

    /// Retries replicating a blob until it would survive the loss of a node, or until `deadline`. The result
    /// lists failures only if copies are still missing.
    async fn replicate_until(&self, blob: Blob, deadline: Instant) -> ReplicationResult {
        let mut last = ReplicationResult::default();
        loop {
            let Ok(spread) = tokio::time::timeout_at(deadline, self.spread(blob)).await else { break };
            let state = self.parts.replica.state();
            if ReplicaPolicy::new(&state, self.replicas(&state)).survives_node_loss(&spread.places) {
                return ReplicationResult { failures: Vec::new(), ..spread };
            }
            if !spread.is_transient && !spread.failures.is_empty() {
                return spread;
            }
            last = spread;
            if Instant::now() + RETRY_DELAY >= deadline {
                break;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        let timeout = common::duration::format(self.copy_timeout().as_millis() as u64);
        last.failures.push(format!("timed out after {timeout} (storage.copy_timeout_ms)"));
        last
    }

    /// Returns the warning for the run. Empty without failures.
    #[must_use]
    pub fn warn_of_missing_copies(&self, end: &AttemptReport, failures: BTreeSet<String>) -> String {
        if failures.is_empty() {
            return String::new();
        }
        let why = Vec::from_iter(failures).join("; ");
        tracing::warn!(attempt = %end.attempt, why, "an attempt ends before its output has all copies");
        counter!(FINISHED_WITHOUT_COPIES).increment(1);
        let state = self.parts.replica.state();
        let job = state.jobs.get(&end.attempt.job).map_or("", |job| &job.name);
        format!("job {job} ended before its output was copied; copying continues in the background: {why}")
    }
}
