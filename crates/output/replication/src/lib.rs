//! Keeps copies of logs, artifacts and caches on several nodes or in a bucket, and reads them from wherever
//! they are (docs/adr/0025).

mod audit;
mod blob_server;
mod bucket;
mod bucket_scrub;
pub mod buckets;
pub mod bulk;
mod disk_relief;
mod finish;
mod index;
mod indexes;
mod locks;
pub mod logs;
mod maintenance;
pub mod metrics;
mod old_runs;
mod read;
mod replicate;
mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::buckets::Bucket;
use cluster_state::ClusterState;
use domain::{Blob, CopyLocation, NodeId, settings};
use parking_lot::Mutex;
use raft_store::replica::SharedReplica;
use storage::blobs::Blobs;
use storage::logs::LogStore;
use tokio::sync::Notify;
use tokio::time::Instant;

pub use audit::{AuditKey, AuditRecords};
pub use bucket::BucketListing;
pub use index::IndexError;
pub use indexes::IndexKind;
pub use old_runs::{HistoryError, Overlay, SegmentBuilder, SegmentFiles};
pub use read::JobSource;
pub use survey::{AtRisk, Health};

/// The next replica is tried if one has not begun to answer after this long.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// After a node or the bucket fails to answer, it is tried last for this long. By then the cluster knows
/// whether the node is lost.
const SUSPECT_DURATION: Duration = Duration::from_secs(30);

/// The stores and settings of one node's storage.
pub struct StorageParts {
    pub node: NodeId,
    pub replica: SharedReplica,
    pub blobs: Blobs,
    /// The logs of the attempts that run on this node.
    pub logs: LogStore,
    /// This node's replicas of logs that other nodes are still writing.
    pub log_copies: LogStore,
    /// The folder of this node's indexes.
    pub indexes: PathBuf,
    pub peers: Arc<dyn bulk::Peers>,
    /// The object store to which blobs are moved, if one is configured.
    pub bucket: common::live::Live<Option<Bucket>>,
    /// This node's `storage.replicas`. At least 1.
    pub replicas: u8,
    /// This node's `storage.copy_timeout_ms`.
    pub copy_timeout: Duration,
    /// Takes the results of all background tasks of this node.
    pub tasks: common::tasks::TaskBoard,
}

/// One node's access to the logs and blobs of the whole cluster. Clones share their state.
#[derive(Clone)]
pub struct ClusterStorage {
    parts: Arc<StorageParts>,
    activity: Arc<Activity>,
    indexes: Arc<[indexes::LocalIndex; 3]>,
    /// See [`Self::reading`].
    old_output: Option<Arc<old_runs::OldOutput>>,
}

#[derive(Default)]
struct Activity {
    /// When each node or the bucket last failed to answer.
    failures: Mutex<BTreeMap<CopyLocation, Instant>>,
    /// For each node, the size of the last blob that it refused for lack of disk space. Cleared at each
    /// survey.
    refused: Mutex<BTreeMap<NodeId, u64>>,
    /// Per-blob locks: `fetching` guards downloads to this node, and `spreading` guards copies to other
    /// locations.
    fetching: locks::Locks,
    spreading: locks::Locks,
    /// New blobs, which are replicated without waiting for the next periodic survey.
    fresh: Inbox<Blob>,
    /// Damaged local blobs for which no good copy exists. Surveys skip them instead of reading them again.
    beyond_repair: Mutex<BTreeSet<Blob>>,
    /// Copies that a read found damaged or missing.
    bad: Inbox<(Blob, CopyLocation)>,
    /// Objects that failed their verification, by when they were written. Scrubs do not download them again.
    damaged_objects: Mutex<BTreeSet<(Blob, Option<SystemTime>)>>,
    /// Wakes the scrub of the bucket, because a read has missed an object.
    bucket_doubted: Notify,
    disk: Mutex<disk_relief::DiskGauge>,
    surveyed: Mutex<Health>,
    /// Held while an old run is restored, which takes the memory of its segment.
    restoring: tokio::sync::Mutex<()>,
}

/// A work queue for a background task. Duplicate items are merged.
struct Inbox<T> {
    items: Mutex<BTreeSet<T>>,
    added: Notify,
}

impl<T> Default for Inbox<T> {
    fn default() -> Self {
        Self { items: Mutex::default(), added: Notify::new() }
    }
}

impl<T: Ord> Inbox<T> {
    fn add(&self, item: T) {
        self.items.lock().insert(item);
        self.added.notify_one();
    }

    async fn take(&self) -> BTreeSet<T> {
        self.added.notified().await;
        std::mem::take(&mut self.items.lock())
    }
}

impl std::fmt::Debug for ClusterStorage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterStorage").field("node", &self.parts.node).finish_non_exhaustive()
    }
}

impl ClusterStorage {
    #[must_use]
    pub fn new(parts: StorageParts) -> Self {
        let indexes = Arc::new(indexes::LocalIndex::all_in(&parts.indexes));
        Self { parts: Arc::new(parts), activity: Arc::default(), indexes, old_output: None }
    }

    #[must_use]
    pub fn parts(&self) -> &StorageParts {
        &self.parts
    }

    /// Returns how many nodes should have a copy of each blob.
    #[must_use]
    pub fn replicas(&self, state: &ClusterState) -> u8 {
        state.agreed_setting(&settings::REPLICAS).map_or(self.parts.replicas, |agreed| agreed as u8)
    }

    /// Returns how many copies of a blob must remain when this node drops its own. None if it may not drop
    /// any.
    fn replicas_to_keep(&self, state: &ClusterState) -> Option<u8> {
        let replicas = state.setting_for_deletion(&settings::REPLICAS, self.parts.replicas.into())?;
        state.has_agreed_bucket(self.parts.node).then_some(replicas as u8)
    }

    /// Returns whether this node moves blobs to its bucket. It does not if only this node has that bucket
    /// configured, because other nodes could not read the blobs.
    #[must_use]
    pub fn uses_bucket(&self, state: &ClusterState) -> bool {
        self.has_clusters_bucket(state) && !state.is_drill()
    }

    fn has_clusters_bucket(&self, state: &ClusterState) -> bool {
        self.parts.bucket.get().is_some() && state.has_agreed_bucket(self.parts.node)
    }

    /// Returns how long the report of a finished attempt waits for its output to be replicated.
    fn copy_timeout(&self) -> Duration {
        let agreed = self.parts.replica.state().agreed_setting(&settings::COPY_TIMEOUT_MS);
        agreed.map_or(self.parts.copy_timeout, Duration::from_millis)
    }

    /// Returns the replication health from the last periodic survey, which may be several seconds old.
    #[must_use]
    pub fn surveyed_health(&self) -> Health {
        *self.activity.surveyed.lock()
    }

    /// A worker makes no copies. Its peer takes each blob before it proposes the command that names it.
    fn is_worker(&self) -> bool {
        self.parts.replica.state().is_worker(self.parts.node)
    }

    fn local_place(&self) -> CopyLocation {
        CopyLocation::Node(self.parts.node)
    }

    fn suspect(&self, place: CopyLocation) {
        let mut failures = self.activity.failures.lock();
        failures.retain(|_, at| at.elapsed() < SUSPECT_DURATION);
        failures.insert(place, Instant::now());
    }

    fn is_suspect(&self, place: CopyLocation) -> bool {
        self.activity.failures.lock().get(&place).is_some_and(|at| at.elapsed() < SUSPECT_DURATION)
    }

    /// Returns the name of a node or the bucket, for use in messages.
    fn name(&self, place: CopyLocation) -> String {
        let CopyLocation::Node(node) = place else { return "the bucket".to_owned() };
        self.parts
            .replica
            .state()
            .member_name(node)
            .map_or_else(|| format!("node {node}"), ToString::to_string)
    }
}
