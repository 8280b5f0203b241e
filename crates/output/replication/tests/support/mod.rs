//! A cluster of storages in one process, with one state in memory whose invariants are checked.
#![allow(dead_code, clippy::unwrap_used, reason = "each test uses a part; a test that cannot go on stops")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster_state::{ClusterState, invariants};
use domain::{
    AttemptId, BootId, Capacity, ClusterId, Fence, JobId, Labels, LogIndex, NewJob, NewRun, NodeId, Outcome,
    Release, Reply, Resources, RunId, SpecBytes, Timestamp, TokenId,
};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use raft_store::replica::{Leadership, ProposeError, Replica};
use replication::bulk::{BulkRequest, BulkService, FetchError, Peers};
use replication::{ClusterStorage, StorageParts};
use state_machine::{
    Apply, AttemptReport, Command, Effect, Entry, NodeRegistration, Placement, Progress, RaiseRelease,
};
use storage::blobs::{Blobs, ByteStream};
use storage::logs::LogStore;
use tokio::sync::{broadcast, watch};

pub const PATIENCE: Duration = Duration::from_secs(60);

/// Its nodes have the ids 1, 2, ... and the names n1, n2, ... No background work runs unless a test starts it.
pub struct Cluster {
    pub dir: tempfile::TempDir,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<Arc<ClusterState>>,
    applied: watch::Sender<LogIndex>,
    nodes: Mutex<BTreeMap<NodeId, ClusterStorage>>,
    away: watch::Sender<BTreeSet<NodeId>>,
}

impl Cluster {
    pub fn new(nodes: u64) -> Self {
        Self::with(nodes, |_| {})
    }

    /// Lets a test change the parts of each node.
    pub fn with(nodes: u64, change: impl Fn(&mut StorageParts)) -> Self {
        let cluster = Self::of_first_release(nodes, change);
        cluster.upgrade();
        cluster
    }

    pub fn of_first_release(nodes: u64, change: impl Fn(&mut StorageParts)) -> Self {
        let cluster = Self { dir: tempfile::tempdir().unwrap(), shared: Arc::default() };
        cluster.apply(Command::from(state_machine::InitCluster {
            cluster: ClusterId(1),
            token: TokenId(1),
            token_hash: [1; 32],
            old_defaults: None.into(),
        }));
        (1..=nodes).for_each(|n| cluster.start(n, &change));
        cluster
    }

    pub fn upgrade(&self) {
        self.apply(RaiseRelease { to: Release::current() });
        self.adopt_replicas_of(1);
    }

    /// Makes a node's `storage.replicas` the cluster's, as if all voters had it.
    fn adopt_replicas_of(&self, n: u64) {
        let replicas = domain::settings::REPLICAS.with(self.node(n).parts().replicas.into());
        let values = [replicas, domain::settings::BUCKET.with(String::new())];
        self.apply(state_machine::AnnounceSettings { node: NodeId(n), values: Arc::new(values.into()) });
        self.apply(state_machine::AdoptSettings { nodes: vec![NodeId(n)] });
    }

    /// Starts a node, or starts it again with the files that it had.
    pub fn start(&self, n: u64, change: impl Fn(&mut StorageParts)) {
        let dir = self.dir.path().join(format!("n{n}"));
        let mut parts = StorageParts {
            tasks: Default::default(),
            node: NodeId(n),
            replica: Arc::clone(&self.shared) as _,
            blobs: Blobs::new(dir.join("blobs")),
            logs: LogStore::new(dir.join("attempts"), 1 << 30),
            log_copies: LogStore::new(dir.join("log-copies"), 1 << 30),
            indexes: dir.join("index"),
            peers: Arc::clone(&self.shared) as _,
            bucket: None.into(),
            replicas: 2,
            copy_timeout: PATIENCE,
        };
        change(&mut parts);
        self.shared.nodes.lock().unwrap().insert(NodeId(n), ClusterStorage::new(parts));
        self.shared.away.send_if_modified(|away| away.remove(&NodeId(n)));
        self.apply(Command::RegisterNode(NodeRegistration {
            node: NodeId(n),
            name: format!("n{n}").parse().unwrap(),
            boot: BootId(n),
            cluster_addr: String::new(),
            http_addr: String::new(),
            labels: Labels::default(),
            capacity: Capacity {
                resources: Resources { cpu_millis: 1 << 20, memory_mib: 1 << 20 },
                slots: 99,
            },
            version: Release::current().to_string(),
        }));
        if !self.state().settings.is_empty() {
            self.adopt_replicas_of(n);
        }
    }

    pub fn node(&self, n: u64) -> ClusterStorage {
        self.shared.nodes.lock().unwrap()[&NodeId(n)].clone()
    }

    /// Makes a node unreachable, and breaks the streams that it serves.
    pub fn cut_off(&self, n: u64) {
        self.shared.away.send_if_modified(|away| away.insert(NodeId(n)));
    }

    pub fn lose(&self, n: u64) {
        self.cut_off(n);
        self.apply(Command::from(state_machine::LoseNode { node: NodeId(n), boot: BootId(n) }));
    }

    pub fn remove(&self, n: u64) {
        self.cut_off(n);
        self.apply(Command::from(state_machine::RemoveMember {
            node: NodeId(n),
            name: format!("n{n}").parse().unwrap(),
        }));
    }

    /// Places a new job on a node.
    pub fn place(&self, n: u64) -> (AttemptId, Fence) {
        let job = JobId { run: RunId(u128::from(*self.shared.applied.borrow())), index: 0 };
        let run = NewRun::new(job.run, "ci", vec![NewJob::named("build")], vec![SpecBytes(Arc::from([1]))]);
        self.apply(Command::from(state_machine::SubmitRun {
            key: String::new(),
            digest: [0; 32],
            sender: "t".to_owned(),
            run,
            max_open_jobs: 1000,
        }));
        self.apply(Command::from(state_machine::Place {
            placements: vec![Placement { job, number: 1, node: NodeId(n) }],
        }));
        let attempt = AttemptId { job, number: 1 };
        (attempt, self.state().attempts.get(&attempt).unwrap().fence)
    }

    /// The report of an attempt's success.
    pub fn end_of(&self, attempt: AttemptId) -> AttemptReport {
        let record = self.state().attempts.get(&attempt).unwrap().clone();
        AttemptReport {
            attempt,
            fence: record.fence,
            node: record.node,
            what: Progress::finished(Outcome::Succeeded, ""),
        }
    }

    /// Ends an attempt as its runner does.
    pub async fn finish(&self, attempt: AttemptId) {
        self.report(self.end_of(attempt)).await;
    }

    /// In a cluster of the first release, reports as a node of that release did.
    pub async fn report(&self, end: AttemptReport) {
        if self.state().replicates_blobs() {
            self.apply(self.node(end.node.0).finish(end).await);
        } else {
            self.apply(Command::Report(end));
        }
    }

    /// Applies a command that must not be refused.
    pub fn apply(&self, command: impl Into<Command>) {
        let reply = self.shared.apply(command.into());
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }

    pub fn state(&self) -> Arc<ClusterState> {
        self.shared.state()
    }

    /// Waits until a condition on the state or on files holds.
    pub async fn until(&self, what: &str, holds: impl Fn(&ClusterState) -> bool) {
        let mut look = tokio::time::interval(Duration::from_millis(5));
        let waiting = async {
            while !holds(&self.state()) {
                // After a slow check the tick is overdue, and other work in this task would never get a turn.
                look.reset();
                look.tick().await;
            }
        };
        assert!(tokio::time::timeout(PATIENCE, waiting).await.is_ok(), "timed out waiting until {what}");
    }
}

impl Shared {
    fn apply(&self, command: Command) -> Reply {
        let mut state = self.state.lock().unwrap();
        let index = *self.applied.borrow() + 1;
        let mut next = (**state).clone();
        state_machine::check_release(&next, &command).unwrap();
        let (reply, _) = next.apply(index, &Entry::new(Timestamp(index), command));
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
        Arc::clone(&self.state.lock().unwrap())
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
        Box::pin(async move {
            if !self.state().nodes.contains(&node) {
                return Err(FetchError::UnknownNode);
            }
            let mut away = self.away.subscribe();
            if away.borrow().contains(&node) {
                return Err(FetchError::broken("connection refused"));
            }
            let shelf = self.nodes.lock().unwrap()[&node].clone();
            let cut = async move { drop(away.wait_for(|away| away.contains(&node)).await) };
            let served = shelf.serve(wanted).await?.take_until(cut.boxed());
            let bytes = futures::stream::unfold(served, |mut served| async {
                let reset = |()| Err(std::io::ErrorKind::ConnectionReset.into());
                let next = served.next().await.or_else(|| served.take_result().map(reset))?;
                Some((next, served))
            });
            Ok(bytes.boxed())
        })
    }
}
