//! Peers with real files and indexes, around one state whose invariants are checked.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cluster_state::{ClusterState, Retention, invariants};
use domain::limits::DAY_MILLIS;
use domain::{
    BootId, Capacity, Labels, LogIndex, NodeId, Reply, Resources, RunId, RunKey, Timestamp, settings,
};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use history::RunQuery;
use parking_lot::Mutex;
use raft_store::replica::{Leadership, ProposeError, Replica};
use replication::buckets::Bucket;
use replication::bulk::{BulkRequest, BulkService as _, FetchError, Peers};
use replication::{ClusterStorage, StorageParts};
use state_machine::{Apply, Command, Effect, Entry, NodeRegistration};
use storage::blobs::{Blobs, ByteStream};
use storage::logs::LogStore;
use tokio::sync::{broadcast, watch};
use tokio::task::{AbortHandle, JoinSet};

pub struct Cluster {
    shared: Arc<Shared>,
    pub bucket: Option<Bucket>,
    indexers: BTreeMap<NodeId, AbortHandle>,
    tasks: JoinSet<std::convert::Infallible>,
    last_node: u64,
    dir: tempfile::TempDir,
}

#[derive(Default)]
struct Shared {
    state: Mutex<Arc<ClusterState>>,
    applied: watch::Sender<LogIndex>,
    now: Mutex<Timestamp>,
    peers: Mutex<BTreeMap<NodeId, ClusterStorage>>,
}

impl Cluster {
    pub fn new(has_bucket: bool) -> Self {
        // A year syncs many thousands of files.
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let shared =
            Arc::new(Shared { now: Mutex::new(Timestamp(20_000 * DAY_MILLIS)), ..Shared::default() });
        let bucket = has_bucket.then(Bucket::in_memory);
        let mut cluster =
            Self { shared, bucket, indexers: BTreeMap::new(), tasks: JoinSet::new(), last_node: 0, dir };
        cluster.apply(state_machine::InitCluster {
            cluster: domain::ClusterId(1),
            token: domain::TokenId(1),
            token_hash: [1; 32],
            old_defaults: None.into(),
        });
        let nodes = [(); 3].map(|()| cluster.start(cluster.new_disk()));
        cluster.apply(state_machine::RaiseRelease { to: domain::Release::current() });
        let mut values = Retention::fill_in(Retention::default().to_values());
        values.extend([settings::REPLICAS.with(2), settings::BUCKET.with(String::new())]);
        cluster.apply(state_machine::AnnounceSettings { node: nodes[0], values: Arc::new(values) });
        cluster.apply(state_machine::AdoptSettings { nodes: vec![nodes[0]] });
        cluster
    }

    pub fn next_node(&self) -> NodeId {
        NodeId(self.last_node + 1)
    }

    fn folder(&self, name: &str) -> PathBuf {
        self.dir.path().join(format!("{}-{name}", self.next_node()))
    }

    /// Returns an empty disk for the next node.
    pub fn new_disk(&self) -> Blobs {
        Blobs::new(self.folder("blobs"))
    }

    pub fn start(&mut self, disk: Blobs) -> NodeId {
        let node = self.next_node();
        let peer = ClusterStorage::new(StorageParts {
            node,
            replica: Arc::clone(&self.shared) as _,
            blobs: disk,
            logs: LogStore::new(self.folder("attempts"), 0),
            log_copies: LogStore::new(self.folder("log-copies"), 0),
            indexes: self.folder("index"),
            peers: Arc::clone(&self.shared) as _,
            bucket: self.bucket.clone().into(),
            replicas: 2,
            copy_timeout: Duration::MAX,
            tasks: common::tasks::TaskBoard::default(),
        });
        self.last_node = node.0;
        self.shared.peers.lock().insert(node, peer.clone());
        self.indexers.insert(node, self.tasks.spawn(async move { peer.index_old_runs().await }));
        self.apply(NodeRegistration {
            node,
            name: format!("n{}", node.0).parse().unwrap(),
            boot: BootId(1),
            cluster_addr: String::new(),
            http_addr: String::new(),
            labels: Labels::default(),
            capacity: Capacity {
                resources: Resources { cpu_millis: 1 << 20, memory_mib: 1 << 20 },
                slots: 99,
            },
            version: env!("CARGO_PKG_VERSION").to_owned(),
        });
        node
    }

    /// Returns the node's disk.
    pub fn stop(&mut self, node: NodeId) -> Blobs {
        self.indexers.remove(&node).unwrap().abort();
        let peer = self.shared.peers.lock().remove(&node).unwrap();
        // A stopped task may still write there.
        drop(std::fs::remove_dir_all(&peer.parts().indexes));
        peer.parts().blobs.clone()
    }

    pub fn peers(&self) -> Vec<ClusterStorage> {
        self.shared.peers.lock().values().cloned().collect()
    }

    pub fn peer(&self, node: NodeId) -> ClusterStorage {
        self.shared.peers.lock()[&node].clone()
    }

    pub fn state(&self) -> Arc<ClusterState> {
        self.shared.state()
    }

    pub fn index(&self) -> LogIndex {
        *self.shared.applied.borrow()
    }

    pub fn replace_state(&self, state: ClusterState, index: LogIndex) {
        invariants::check_state(&state).unwrap();
        *self.shared.state.lock() = Arc::new(state);
        self.shared.applied.send_replace(index);
    }

    pub fn now(&self) -> Timestamp {
        *self.shared.now.lock()
    }

    pub fn pass(&self, millis: u64) {
        let to = self.now().plus_millis(millis);
        *self.shared.now.lock() = to;
        self.apply(state_machine::SetTime { to });
    }

    pub fn apply(&self, command: impl Into<Command>) {
        let command = command.into();
        let name = command.name();
        let reply = self.shared.apply(command);
        assert!(!matches!(reply, Reply::Refused(_) | Reply::Placed { placed: 0, .. }), "{name}: {reply:?}");
    }

    /// Does once what the background tasks of the peers do all the time.
    pub async fn keep_up(&self) {
        let peers = self.peers();
        let now = self.now();
        self.survey().await;
        let state = self.state();
        let keep = Retention::default().agreed_in(&state);
        self.apply(state_machine::ExpireArtifacts { artifacts: state.expired_artifacts(now) });
        self.apply(state_machine::ExpireLogs { runs: state.runs_with_expired_logs(keep, now) });
        self.apply(state_machine::expired_history(&state, keep, now));
        for day in self.state().runs_to_archive(now, 30 * DAY_MILLIS) {
            peers[0].archive_runs(day).await.unwrap();
        }
        for peer in &peers {
            // An answer waits until the index has caught up.
            peer.overlay(vec![RunQuery::Run(RunKey::Id(RunId(0)))], now).await.unwrap();
        }
        if let Some(bucket) = &self.bucket {
            let listing = replication::BucketListing::read(bucket).await.unwrap();
            peers[0].scrub_bucket(&listing, now).await.unwrap();
            peers[0].collect_bucket(&listing, Duration::ZERO, now).await.unwrap();
        }
        peers.iter().for_each(|peer| self.sweep(peer));
    }

    pub async fn survey(&self) {
        for peer in self.peers() {
            peer.survey().await.unwrap();
        }
    }

    fn sweep(&self, peer: &ClusterStorage) {
        let disk = &peer.parts().blobs;
        let mut garbage = disk.list().unwrap();
        // A peer keeps a file for a while after its upload.
        for digest in garbage.iter().filter(|_| self.bucket.is_some()) {
            std::fs::File::open(disk.path(digest)).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        peer.exclude_needed_blobs(&self.state(), &mut garbage, self.now());
        for digest in garbage {
            std::fs::remove_file(disk.path(&digest)).unwrap();
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.shared.peers.lock().clear();
    }
}

impl Shared {
    fn apply(&self, command: Command) -> Reply {
        let mut state = self.state.lock();
        let index = *self.applied.borrow() + 1;
        let mut next = ClusterState::clone(&state);
        state_machine::check_release(&next, &command).unwrap();
        let (reply, _) = next.apply(index, &Entry::new(*self.now.lock(), command));
        invariants::check_state(&next).unwrap();
        invariants::check_step(&state, &next).unwrap();
        *state = Arc::new(next);
        self.applied.send_replace(index);
        reply
    }
}

impl Replica for Shared {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        async { Ok(self.apply(command)) }.boxed()
    }

    fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.state.lock())
    }

    fn applied(&self) -> watch::Receiver<LogIndex> {
        self.applied.subscribe()
    }

    fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)> {
        broadcast::channel(1).1
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        self.current()
    }

    fn current(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        async { Ok(()) }.boxed()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        watch::channel(Leadership { term: 1, leader: None, is_me: false }).1
    }
}

impl Peers for Shared {
    fn fetch(&self, node: NodeId, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>> {
        let peer = self.peers.lock().get(&node).cloned();
        async move { peer.ok_or(FetchError::UnknownNode)?.serve(wanted).await }.boxed()
    }
}
