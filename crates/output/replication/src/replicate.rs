//! Makes the missing copies of a blob that this node has.

use std::time::Duration;

use cluster_state::ReplicaPolicy;
use common::tasks::Task;
use domain::{Blob, CopyLocation, Digest, NodeId};
use futures::TryStreamExt;
use metrics::counter;
use state_machine::AddCopies;
use storage::blobs::ByteStream;

use crate::bulk::{BulkRequest, COPIED, FetchError};
use crate::metrics::COPIED_BYTES;
use crate::{ClusterStorage, FAILOVER_TIMEOUT};

/// Base timeout for copying a blob; the transfer time at `MIN_BYTES_PER_SECOND` is added. Pings are not
/// enough, because a node with a hanging disk still answers them.
const COPY_BASE_TIMEOUT: Duration = Duration::from_secs(60);
const MIN_BYTES_PER_SECOND: u64 = 250_000;
/// Maximum number of blobs that one task replicates concurrently.
pub(crate) const MAX_CONCURRENT_COPIES: usize = 4;

/// The result of one try to replicate a blob.
#[derive(Debug, Default)]
pub(crate) struct ReplicationResult {
    /// All locations that have the blob now.
    pub(crate) places: Vec<CopyLocation>,
    /// The copies that this try created.
    pub(crate) created: Vec<(Digest, CopyLocation)>,
    /// Error messages from the locations that failed to store a copy.
    pub(crate) failures: Vec<String>,
    /// Whether a prompt retry may succeed. A full disk does not count, because it lasts longer than a job
    /// should wait.
    pub(crate) is_transient: bool,
}

impl ClusterStorage {
    /// Makes a blob's missing copies. Records them in the replicated state if the blob is already listed
    /// there.
    pub(crate) async fn spread(&self, blob: Blob) -> ReplicationResult {
        let _guard = self.activity.spreading.acquire(blob.digest).await;
        let spread = self.make_copies(blob).await;
        if !spread.created.is_empty()
            && self.parts.replica.state().copies.contains(&blob.digest)
            && let Err(error) =
                self.propose_and_apply(AddCopies { copies: spread.created.clone() }.into()).await
        {
            tracing::debug!(%error, "cannot record new copies; the next survey finds them again");
        }
        spread
    }

    /// Copies a local blob before the state lists it, and returns where it is now. Fails if no copy was made and
    /// another try may help.
    pub async fn copy_unlisted(&self, blob: Blob) -> std::io::Result<Vec<CopyLocation>> {
        let copies = self.spread(blob).await;
        if copies.is_transient && copies.created.is_empty() {
            return Err(std::io::Error::other(copies.failures.join("; ")));
        }
        Ok(copies.places)
    }

    /// Uploads a blob to the bucket, or copies it to other nodes if there is no working bucket.
    async fn make_copies(&self, blob: Blob) -> ReplicationResult {
        let places = self.parts.replica.state().copy_locations(&blob.digest).to_vec();
        let mut spread = ReplicationResult { places, ..ReplicationResult::default() };
        if spread.places.is_empty() {
            spread.places.push(self.local_place());
        }
        if self.uses_bucket(&self.parts.replica.state())
            && !spread.places.contains(&CopyLocation::Bucket)
            && !self.is_suspect(CopyLocation::Bucket)
        {
            let uploaded = self.upload(blob).await.map_err(|error| {
                self.suspect(CopyLocation::Bucket);
                FetchError::broken(error)
            });
            self.parts.tasks.record(Task::BucketUploads, &uploaded);
            self.record_copy(&mut spread, blob, CopyLocation::Bucket, uploaded);
        }
        let mut asked = Vec::new();
        while let [node, others @ ..] = &self.candidates(blob, &spread.places, &asked)[..] {
            asked.push(*node);
            let copied = self.copy_to(*node, blob, !others.is_empty()).await;
            self.record_copy(&mut spread, blob, CopyLocation::Node(*node), copied);
        }
        spread
    }

    /// Returns the nodes to ask for another copy, best first. Empty if the blob has enough copies.
    fn candidates(&self, blob: Blob, places: &[CopyLocation], asked: &[NodeId]) -> Vec<NodeId> {
        let state = self.parts.replica.state();
        let replicas = ReplicaPolicy::new(&state, self.replicas(&state));
        if replicas.has_enough_copies(places) {
            return Vec::new();
        }
        let mut nodes = replicas.candidates(&blob.digest, places);
        nodes.retain(|node| !asked.contains(node));
        nodes.sort_by_cached_key(|node| self.is_suspect(CopyLocation::Node(*node)));
        nodes
    }

    fn record_copy(
        &self,
        spread: &mut ReplicationResult,
        blob: Blob,
        place: CopyLocation,
        copied: Result<(), FetchError>,
    ) {
        match copied {
            Ok(()) => {
                counter!(COPIED_BYTES).increment(blob.size);
                spread.places.push(place);
                spread.created.push((blob.digest, place));
            }
            Err(error) => {
                spread.is_transient |= !matches!(error, FetchError::DiskFull);
                spread.failures.push(format!("{}: {error}", self.name(place)));
            }
        }
    }

    async fn copy_to(&self, node: NodeId, blob: Blob, has_alternatives: bool) -> Result<(), FetchError> {
        if node == self.parts.node {
            return self.fetch(blob, None).await.map_err(FetchError::broken);
        }
        if self.activity.refused.lock().get(&node).is_some_and(|size| *size <= blob.size) {
            return Err(FetchError::DiskFull);
        }
        let can_fail_over = has_alternatives && !self.is_suspect(CopyLocation::Node(node));
        let answer = tokio::select! {
            answer = self.ask(node, BulkRequest::Copy { blob, from: self.parts.node }) => answer,
            () = tokio::time::sleep(FAILOVER_TIMEOUT), if can_fail_over => {
                self.suspect(CopyLocation::Node(node));
                return Err(FetchError::TimedOut(FAILOVER_TIMEOUT));
            }
        };
        if matches!(answer, Err(FetchError::DiskFull)) {
            self.activity.refused.lock().insert(node, blob.size);
        }
        self.await_copy(node, blob, answer?).await
    }

    /// Waits until a node that has agreed to take a copy has stored it.
    pub(crate) async fn await_copy(
        &self,
        node: NodeId,
        blob: Blob,
        answer: ByteStream,
    ) -> Result<(), FetchError> {
        let limit = COPY_BASE_TIMEOUT + Duration::from_secs(blob.size / MIN_BYTES_PER_SECOND);
        let result =
            tokio::time::timeout(limit, answer.map_ok(Vec::from).try_concat()).await.map_err(|_| {
                self.suspect(CopyLocation::Node(node));
                FetchError::TimedOut(limit)
            })?;
        let result = result.map_err(FetchError::broken)?;
        match result == COPIED.as_bytes() {
            true => Ok(()),
            false => Err(FetchError::broken(String::from_utf8_lossy(&result).into_owned())),
        }
    }
}
