//! Starts a store: opens its files, starts Raft, and spawns its background tasks.

use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use common::tasks::TaskBoard;
use domain::NodeId;
use futures::FutureExt;
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{Inner, Store, proofs};
use crate::connection::Connector;
use crate::disk::{self, SharedDisk};
use crate::members::{self, AddressBook, JoinedCluster, Members, VotingRules};
use crate::network::Network;
use crate::options::{OpenError, Options, config};
use crate::proposer::{Proposals, Proposer};
use crate::quarantine::{self, Quarantine};
use crate::read_index::{CurrentLeader, ReadQueue};
use crate::server::{Server, SnapshotReceiver};
use crate::state_machine::RaftHandle;
use crate::status::{Leadership, Status};
use crate::types::NodeAddress;
use crate::wire::Probe;
use crate::{
    LogSizes, LogStore, Space, StateMachine, bootstrap, disk_space, markers, metrics, snapshot_trigger,
    startup_check,
};
use clock::ClusterClock;

impl Store {
    /// Opens the log and the state, starts Raft, and serves links from other nodes. A new node also starts
    /// forming a cluster with its seeds.
    ///
    /// # Errors
    /// Fails if the stored data is damaged. The message says how to repair the node.
    pub async fn open(options: Options) -> Result<Self, OpenError> {
        let disk = options.disk;
        let data_dir = options.data_dir;
        let timings = options.timings;
        let me = options.node.0;
        let shutdown = CancellationToken::new();

        // Read what is on the disk.
        let (log, mut machine) =
            open_log_and_state(&disk, &data_dir, options.log_sizes, &options.tasks, &shutdown).await?;
        startup_check::check(&data_dir, options.node, log.clone(), &mut machine).await?;
        sync_data_dir(&disk, &data_dir).await?;
        let stored = StoredMarkers::read(&disk, &data_dir).await?;
        let snapshots = machine.snapshots();
        let view = machine.view();
        let log_open = log.watch_open();

        // Start Raft. If the log may lack entries that this node has acknowledged (`log.doubt()`), the node
        // is in quarantine, and holds no elections until it has caught up.
        let connector = Connector {
            transport: options.transport,
            disk: disk.clone(),
            from: me,
            boot: Some(options.boot),
            view: view.clone(),
            addresses: AddressBook::default(),
            joined: stored.joined,
            connect_timeout: timings.link_timeout(),
            guest: false,
        };
        let clock = Arc::new(ClusterClock::new(options.clock));
        let quarantine = Quarantine::new(log.doubt());
        let network = Network::new(connector.clone(), quarantine.clone());
        let losses = network.losses();
        let is_muted = network.mute_switch();
        let spares = network.spares();
        let raft_config = config(timings, options.compaction)?;
        let raft = Raft::new(me, Arc::new(raft_config), network, log.clone(), machine)
            .await
            .map_err(|error| OpenError::Raft { why: error.into() })?;

        // This node once had a log, but Raft has found none. It could vote twice in one term, so it must not
        // start.
        if stored.is_member && !raft.is_initialized().await.unwrap_or(true) {
            // Ignore errors here, because the node does not start anyway.
            let _ = raft.shutdown().await;
            return Err(OpenError::Wiped { path: data_dir });
        }

        // Watch the disk, the length of the log, and Raft.
        let (failed_sender, failed) = watch::channel(None);
        let background = Background {
            tasks: TaskTracker::new(),
            shutdown: shutdown.clone(),
            failed: failed_sender.clone(),
        };
        let tasks = background.tasks.clone();
        let (space_sender, space) = watch::channel(Space::default());
        let watch_space = disk_space::watch(
            disk.clone(),
            data_dir.clone(),
            options.min_free,
            log.clone(),
            space_sender,
            options.tasks.clone(),
        );
        background.spawn(watch_space);

        let trigger_snapshots =
            snapshot_trigger::run(raft.clone(), view.clone(), options.compaction.snapshot_every);
        background.spawn(trigger_snapshots);

        let (leadership_sender, leadership) = watch::channel(Leadership::default());
        background.spawn(watch_raft(raft.clone(), me, leadership_sender, failed_sender.clone()));

        // Look after the members and their links, elections, the cluster's time and a quarantine.
        let address = NodeAddress { name: options.name.to_string(), cluster_addr: options.cluster_addr };
        let (leader_contact_sender, leader_contact) = watch::channel(Instant::now());
        let members = Arc::new(Members {
            tasks: options.tasks,
            raft: raft.clone(),
            view: view.clone(),
            connector: connector.clone(),
            clock: Arc::clone(&clock),
            leadership: leadership.clone(),
            timings,
            rules: VotingRules::new(options.voting, timings.heartbeat),
            me: address.clone(),
            leader_contact,
            leader_links: members::elections::LeaderLinks::default(),
            links: members::Links::default(),
            sync_time: Mutex::default(),
            is_muted,
            spares,
            removed: watch::Sender::new(None),
            observations: Mutex::default(),
            confirmed_callers: tokio::sync::Mutex::default(),
            signer: OnceLock::new(),
            seeds: options.seeds.clone(),
            data_dir: data_dir.clone(),
            processes: members::Processes::default(),
            has_new_address: tokio::sync::Notify::new(),
        });
        background.spawn(members::manage(Arc::clone(&members)));
        background.spawn(members::watch_for_removal(Arc::clone(&members)));
        background.spawn(members::keep_time(Arc::clone(&members)));
        background.spawn(members::elections::run(Arc::clone(&members), quarantine.clone()));
        background.spawn(members::test_links(Arc::clone(&members)));
        background.spawn(proofs::prove_syncs(Arc::clone(&members), log.clone(), failed_sender));
        if let Some(doubt) = log.doubt() {
            let inquiry = quarantine::run(quarantine.clone(), doubt, Arc::clone(&members), log);
            background.spawn(inquiry);
        }

        // Serve the other nodes. While a cluster is being formed, the server reports what `bootstrap` has
        // found.
        let probe = Probe {
            node: me,
            name: address.name,
            cluster_addr: address.cluster_addr,
            initialized: false,
            expect: options.bootstrap_expect as u64,
            visible_nodes: Vec::new(),
            old_defaults: None.into(),
        };
        let (visible_nodes_sender, visible_nodes) = watch::channel(Vec::new());
        let (founders_sender, founders) = watch::channel(stored.founders);
        let server = Server {
            raft: raft.clone(),
            view: view.clone(),
            me: probe.clone(),
            visible_nodes,
            founders,
            receiver: SnapshotReceiver::new(Arc::clone(&snapshots)),
            snapshots,
            clock: Arc::clone(&clock),
            space: space.clone(),
            propose_timeout: timings.propose,
            members: Arc::clone(&members),
            leader_contact: leader_contact_sender,
            quarantine: quarantine.clone(),
        };
        background.spawn(Arc::new(server).run(options.incoming, tasks.clone(), shutdown.clone()));

        // Take proposals and reads.
        let (proposals, pending) = Proposals::channel(timings.propose);
        let proposer = Proposer {
            raft: Some(raft.clone()),
            clock: Arc::clone(&clock),
            connector: connector.clone(),
            leadership: leadership.clone(),
            space: space.clone(),
            forward_timeout: timings.propose,
            hand_over_timeout: timings.election,
        };
        background.spawn(proposer.run(pending, shutdown.clone()));

        let reads = ReadQueue::default();
        let leader = CurrentLeader {
            raft: raft.clone(),
            connector: connector.clone(),
            leadership: leadership.clone(),
            timeout: members.silent_after(),
            timings,
            connection: None,
        };
        background.spawn(reads.clone().serve(leader));

        let hand_over =
            members::hand_over_on_low_disk(space.clone(), leadership.clone(), Arc::clone(&members));
        background.spawn(hand_over);

        let inner = Inner {
            raft: raft.clone(),
            view,
            connector: connector.clone(),
            proposals,
            reads,
            has_missed_leader: AtomicBool::new(false),
            leadership,
            timings,
            shutdown,
            tasks,
            log_open,
            failed,
            space,
            members,
            quarantine,
            losses,
        };
        let store = Self { inner: Arc::new(inner) };

        // Forming a cluster comes last, because it proposes through the store.
        let form_cluster = bootstrap::run(bootstrap::Bootstrap {
            store: store.downgrade(),
            raft,
            connector,
            me: probe,
            clock,
            disk,
            visible_nodes: visible_nodes_sender,
            founders: founders_sender,
            seeds: options.seeds,
            data_dir,
        });
        background.spawn(form_cluster);
        background.spawn(proofs::prove_applying(store.downgrade()));
        Ok(store)
    }
}

async fn open_log_and_state(
    disk: &SharedDisk,
    data_dir: &Path,
    sizes: LogSizes,
    task_board: &TaskBoard,
    shutdown: &CancellationToken,
) -> Result<(LogStore, StateMachine), OpenError> {
    let open_log = move |disk: SharedDisk, dir: &Path| LogStore::open(disk, dir, sizes);
    let log = open_blocking(disk, "the log", data_dir.join("log"), open_log).await?;
    let log = log.waiting_for_space(shutdown.clone()).reporting_to(task_board.clone());

    let mut machine = open_blocking(disk, "the state", data_dir.join("state"), StateMachine::open).await?;
    machine.report_to(task_board.clone());
    Ok((log, machine))
}

/// Makes new subdirectories survive a power failure. A node that lost its log directory could vote twice in
/// one term.
async fn sync_data_dir(disk: &SharedDisk, data_dir: &Path) -> Result<(), OpenError> {
    let sync = |disk: SharedDisk, dir: &Path| disk.sync_dir(dir);
    open_blocking(disk, "the data directory", data_dir.to_owned(), sync).await
}

/// What the small files in the data directory say about this node's past.
struct StoredMarkers {
    joined: JoinedCluster,
    /// The nodes with which this node may form a cluster.
    founders: Vec<u64>,
    /// Whether this node ever had a log.
    is_member: bool,
}

impl StoredMarkers {
    async fn read(disk: &SharedDisk, data_dir: &Path) -> Result<Self, OpenError> {
        let read_joined = |disk: SharedDisk, dir: &Path| JoinedCluster::read(&*disk, dir);
        let joined = open_blocking(disk, "the mark of joining", data_dir.to_owned(), read_joined).await?;

        let read_markers = move |disk: SharedDisk, dir: &Path| {
            let founders = markers::load_founders(&*disk, dir)?;
            let is_member = markers::is_marked_as_member(&*disk, dir)?;
            Ok(Self { joined, founders, is_member })
        };
        open_blocking(disk, "the marks", data_dir.to_owned(), read_markers).await
    }
}

/// Runs `open` on the disk's threads. An error names `what` could not be opened, and its path.
async fn open_blocking<T: Send + 'static>(
    disk: &SharedDisk,
    what: &'static str,
    path: PathBuf,
    open: impl FnOnce(SharedDisk, &Path) -> std::io::Result<T> + Send + 'static,
) -> Result<T, OpenError> {
    let task_disk = Arc::clone(disk);
    let task_path = path.clone();
    let opened = disk::blocking(&**disk, move || open(task_disk, &task_path)).await;
    opened.map_err(|source| OpenError::Storage { what, path, source })
}

/// Runs the store's tasks. They share its state, so none is restarted: a panic fails the whole store.
struct Background {
    tasks: TaskTracker,
    shutdown: CancellationToken,
    failed: watch::Sender<Option<String>>,
}

impl Background {
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let shutdown = self.shutdown.clone();
        let failed = self.failed.clone();

        self.tasks.spawn(async move {
            tokio::select! {
                biased;
                () = shutdown.cancelled() => {}
                ended = AssertUnwindSafe(work).catch_unwind() => if ended.is_err() {
                    failed.send_replace(Some("a task of the store has panicked".to_owned()));
                },
            }
        });
    }
}

/// Publishes the leader, the gauges and any fatal error whenever Raft's metrics change.
async fn watch_raft(
    raft: RaftHandle,
    me: u64,
    leadership: watch::Sender<Leadership>,
    failed: watch::Sender<Option<String>>,
) {
    let mut raft_metrics = raft.metrics();
    loop {
        let status = Status::from_metrics(&raft_metrics.borrow_watched(), me);
        metrics::record(&status, NodeId(me));
        leadership.send_if_modified(|known| {
            let changed = *known != status.leadership;
            *known = status.leadership;
            changed
        });
        if let Some(why) = status.fatal {
            failed.send_replace(Some(why));
        }

        if raft_metrics.changed().await.is_err() {
            if failed.borrow().is_none() {
                failed.send_replace(Some("Raft has stopped".to_owned()));
            }
            return;
        }
    }
}
