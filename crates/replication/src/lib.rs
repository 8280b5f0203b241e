//! Keeps copies of logs, artifacts and caches on several nodes or in a bucket, and reads them from wherever
//! they are (docs/adr/0025).

mod blob_server;
mod bucket;
pub mod buckets;
pub mod bulk;
mod finish;
mod index;
mod locks;
pub mod logs;
mod maintenance;
pub mod metrics;
mod read;
mod replicate;
mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::buckets::Bucket;
use domain::{Blob, ClusterState, CopyLocation, NodeId, Release, settings};
use raft_store::replica::SharedReplica;
use storage::blobs::Blobs;
use storage::logs::LogStore;
use tokio::sync::Notify;
use tokio::time::Instant;

pub use index::IndexError;
pub use survey::{AtRisk, Health};

/// The next replica is tried if one has not begun to answer after this long.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// A place that did not answer is asked last for this long. By then the cluster knows whether a node is lost.
const SUSPECT_DURATION: Duration = Duration::from_secs(30);

/// The stores and settings of one node's storage.
pub struct StorageParts {
    pub node: NodeId,
    pub replica: SharedReplica,
    pub blobs: Blobs,
    /// The logs of the attempts that run here.
    pub logs: LogStore,
    /// This node's copies of logs that grow on other nodes.
    pub log_copies: LogStore,
    pub peers: Arc<dyn bulk::Peers>,
    /// If set, blobs are moved there.
    pub bucket: Option<Bucket>,
    /// This node's `storage.replicas`. At least 1.
    pub replicas: u8,
    /// This node's `storage.copy_timeout_ms`.
    pub copy_timeout: Duration,
}

/// The storage of the whole cluster, as one node uses it. Clones share their state.
#[derive(Clone)]
pub struct ClusterStorage {
    parts: Arc<StorageParts>,
    activity: Arc<Activity>,
}

#[derive(Default)]
struct Activity {
    /// When each place last failed to answer.
    failures: Mutex<BTreeMap<CopyLocation, Instant>>,
    /// The blob size that each node refused for lack of disk space, since the last survey began.
    refused: Mutex<BTreeMap<NodeId, u64>>,
    /// Blobs that are being fetched, and blobs that are being given to others.
    fetching: locks::Locks,
    spreading: locks::Locks,
    /// New blobs, which get their copies without waiting for the next survey.
    fresh: Inbox<Blob>,
    /// Damaged copies without a good one to replace them. Surveys need not read them again.
    beyond_repair: Mutex<BTreeSet<Blob>>,
    /// Copies that a read found damaged or missing.
    bad: Inbox<(Blob, CopyLocation)>,
    surveyed: Mutex<Health>,
}

/// Work for a background task, each item once.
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
        lock(&self.items).insert(item);
        self.added.notify_one();
    }

    async fn take(&self) -> BTreeSet<T> {
        self.added.notified().await;
        std::mem::take(&mut lock(&self.items))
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
        Self { parts: Arc::new(parts), activity: Arc::default() }
    }

    #[must_use]
    pub fn parts(&self) -> &StorageParts {
        &self.parts
    }

    /// How many copies each blob should have on nodes.
    #[must_use]
    pub fn replicas(&self, state: &ClusterState) -> u8 {
        state.agreed_setting(&settings::REPLICAS).map_or(self.parts.replicas, |agreed| agreed as u8)
    }

    /// How many copies must remain when this node gives up its own. None if it may give up none.
    fn replicas_to_keep(&self, state: &ClusterState) -> Option<u8> {
        let may_delete = state.may_delete_by(&settings::REPLICAS) && self.uses_agreed_bucket(state);
        may_delete.then(|| self.parts.replicas.max(state.largest_setting(&settings::REPLICAS) as u8))
    }

    /// Also true if neither this node nor the cluster has a bucket.
    fn uses_agreed_bucket(&self, state: &ClusterState) -> bool {
        state.may_delete_by(&settings::BUCKET) && !state.deviates(self.parts.node, &settings::BUCKET)
    }

    /// Whether this node moves blobs to its bucket. Other nodes could not read them from one that only it has.
    #[must_use]
    pub fn uses_bucket(&self, state: &ClusterState) -> bool {
        self.parts.bucket.is_some() && (state.release < Release::THIRD || self.uses_agreed_bucket(state))
    }

    /// How long the end of an attempt waits for the copies of its output.
    fn copy_timeout(&self) -> Duration {
        let agreed = self.parts.replica.state().agreed_setting(&settings::COPY_TIMEOUT_MS);
        agreed.map_or(self.parts.copy_timeout, Duration::from_millis)
    }

    /// The result of the last survey, which is some seconds old.
    #[must_use]
    pub fn surveyed_health(&self) -> Health {
        *lock(&self.activity.surveyed)
    }

    fn local_place(&self) -> CopyLocation {
        CopyLocation::Node(self.parts.node)
    }

    fn suspect(&self, place: CopyLocation) {
        lock(&self.activity.failures).insert(place, Instant::now());
    }

    fn is_suspect(&self, place: CopyLocation) -> bool {
        lock(&self.activity.failures).get(&place).is_some_and(|at| at.elapsed() < SUSPECT_DURATION)
    }

    /// The name of a place in messages.
    fn name(&self, place: CopyLocation) -> String {
        let CopyLocation::Node(node) = place else { return "the bucket".to_owned() };
        self.parts
            .replica
            .state()
            .member_name(node)
            .map_or_else(|| format!("node {node}"), ToString::to_string)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
