//! Replicates an attempt's log, artifacts and caches before its result is reported.
//!
//! That way, the output of a job that has ended survives the loss of its node. The output is stored as *blobs*:
//! immutable bytes that are named by their digest. A *copy* is one place that stores a blob. To *seal* a log is to
//! compress it and store it as a blob. If making the copies takes too long, the job ends anyway, with a warning.
//!
//! A worker is a node that only runs jobs, and replicates nothing itself. Its peer, the member of the cluster
//! that it is connected to, takes the blobs from it and replicates them.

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
    pub async fn finish(&self, report: AttemptReport) -> Command {
        let Some(mut blobs) = self.blobs_to_wait_for(&report) else {
            return Command::Report(report);
        };
        let mut failures = BTreeSet::new();

        let log = self.seal_own_log(report.attempt).await.unwrap_or_else(|error| {
            failures.insert(format!("cannot seal the log: {error}"));
            None
        });
        blobs.extend(log.map(|log| log.blob));

        let mut copies = Vec::new();
        if !self.is_worker() {
            for (_, result) in self.replicate_until_timeout(blobs).await {
                copies.extend(result.created);
                failures.extend(result.failures);
            }
        }

        let warning = self.warn_of_missing_copies(&report, failures);
        FinishAttempt { report: Box::new(report), log, copies, warning }.into()
    }

    /// Fetches a blob from a worker, even if the cluster has it already. The worker must prove that it has the
    /// bytes: otherwise it could name any digest as its job's output, and would then be allowed to read that blob.
    pub async fn take_from_worker(&self, worker: NodeId, blob: Blob) -> Result<(), FetchError> {
        let whole_blob = BulkRequest::Range { blob, start: 0, end: blob.size };
        let upload = self.parts.peers.fetch(worker, whole_blob).await?;

        let upload_with_timeout = stream::try_unfold(upload, |mut upload| async {
            let piece = tokio::time::timeout(STALL_TIMEOUT, upload.try_next()).await??;
            io::Result::Ok(piece.map(|piece| (piece, upload)))
        });
        Ok(self.parts.blobs.receive(blob, upload_with_timeout.boxed()).await?)
    }

    /// Returns the size of the largest log that this node accepts from a worker. A worker has the same
    /// `runner.max_log_bytes` as its peer, so the node's own limit applies. It is doubled to be on the safe side.
    #[must_use]
    pub fn max_log_bytes_of_worker(&self) -> u64 {
        self.parts.logs.max_file_bytes().saturating_mul(2)
    }

    /// Replicates blobs that this node has taken from a worker. Returns their copies, including this node's, and
    /// the reasons why any are missing.
    pub async fn replicate_taken(
        &self,
        blobs: BTreeSet<Blob>,
    ) -> (Vec<(Digest, CopyLocation)>, BTreeSet<String>) {
        let mut copies = Vec::new();
        let mut failures = BTreeSet::new();
        for (blob, result) in self.replicate_until_timeout(blobs).await {
            copies.extend(result.created);
            copies.push((blob.digest, self.local_place()));
            failures.extend(result.failures);
        }
        (copies, failures)
    }

    /// Replicates several blobs at once. They share one `copy_timeout`.
    async fn replicate_until_timeout(&self, blobs: BTreeSet<Blob>) -> Vec<(Blob, ReplicationResult)> {
        let deadline = Instant::now() + self.copy_timeout();
        let replications =
            stream::iter(blobs).map(|blob| async move { (blob, self.replicate_until(blob, deadline).await) });
        replications.buffer_unordered(MAX_CONCURRENT_COPIES).collect().await
    }

    /// Returns the blobs of an attempt's artifacts and caches, which need their copies before the report is sent.
    ///
    /// Returns None if the report waits for nothing, not even for the sealing of the log. On a peer, one such case
    /// is an attempt that has an outcome already, as after it was declared lost. The peer seals the log later.
    fn blobs_to_wait_for(&self, report: &AttemptReport) -> Option<BTreeSet<Blob>> {
        let state = self.parts.replica.state();
        let Progress::Finished { artifacts: reported_files, .. } = &report.what else { return None };

        // A worker cannot seal a log later, so it always does that before it reports. The set is empty because
        // the worker's peer does the replicating.
        if self.is_worker() {
            return Some(BTreeSet::new());
        }

        let attempt = state.attempts.get(&report.attempt)?;
        let already_has_outcome = attempt.outcome.is_some();
        if already_has_outcome {
            return None;
        }

        let mut blobs = BTreeSet::from_iter(reported_files.iter().map(|file| file.blob()));
        for (_, artifact) in state.artifacts_of(report.attempt) {
            blobs.extend(artifact.pack.blobs());
        }

        // Cache entries do not record their attempt, so this also includes caches that the repository's other
        // jobs saved on this node meanwhile.
        if let Some(repo) = state.runs.get(&report.attempt.job.run).and_then(|run| run.repo) {
            for (_, cache) in state.caches_of(repo) {
                if cache.node == report.node && cache.created_at >= attempt.placed_at {
                    blobs.insert(cache.blob());
                }
            }
        }
        Some(blobs)
    }

    /// Retries replicating a blob until it would survive the loss of a node, or until `deadline`. The result
    /// lists failures only if copies are still missing.
    async fn replicate_until(&self, blob: Blob, deadline: Instant) -> ReplicationResult {
        let mut last_result = ReplicationResult::default();
        // Each `spread` is one try to make the blob's missing copies.
        while let Ok(result) = tokio::time::timeout_at(deadline, self.spread(blob)).await {
            let state = self.parts.replica.state();
            if ReplicaPolicy::new(&state, self.replicas(&state)).survives_node_loss(&result.places) {
                return ReplicationResult { failures: Vec::new(), ..result };
            }

            let has_failed_for_good = !result.is_transient && !result.failures.is_empty();
            if has_failed_for_good {
                return result;
            }

            last_result = result;
            if Instant::now() + RETRY_DELAY >= deadline {
                break;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }

        let timeout = common::duration::format(self.copy_timeout().as_millis() as u64);
        last_result.failures.push(format!("timed out after {timeout} (storage.copy_timeout_ms)"));
        last_result
    }

    /// Logs and counts that copies are missing, and returns the warning for the run. Returns an empty string if
    /// there are no failures.
    #[must_use]
    pub fn warn_of_missing_copies(&self, report: &AttemptReport, failures: BTreeSet<String>) -> String {
        if failures.is_empty() {
            return String::new();
        }

        let why = Vec::from_iter(failures).join("; ");
        tracing::warn!(attempt = %report.attempt, why, "an attempt ends before its output has all copies");
        counter!(FINISHED_WITHOUT_COPIES).increment(1);

        let state = self.parts.replica.state();
        let job = state.jobs.get(&report.attempt.job).map_or("", |job| &job.name);
        format!("job {job} ended before its output was copied; copying continues in the background: {why}")
    }
}
