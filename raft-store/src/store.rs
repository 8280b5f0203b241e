//! The public interface: open a store, propose, read, watch, and shut down.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use cluster_state::ClusterState;
use domain::{ChangeId, LogIndex, NodeId};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Config, Raft};
use parking_lot::Mutex;
use state_machine::{Command, Effect};
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::authorization::Bearer;
use crate::changes::Changes;
use crate::clock::ClusterClock;
use crate::connection::{Connection, Connector};
use crate::disk::{self, SharedDisk};
use crate::markers;
use crate::members::{self, AddressBook, JoinedCluster, Members, VotingRules};
use crate::network::Network;
use crate::options::{OpenError, Options, Timings, config};
use crate::outcome::{Committed, ProposeError};
use crate::proposer::{Proposals, Proposer, read_index};
use crate::quarantine::{self, Quarantine};
use crate::server::{Server, SnapshotReceiver};
use crate::state_machine::RaftHandle;
use crate::status::{Leadership, Status};
use crate::types::NodeAddress;
use crate::wire::{Probe, Request, Response};
use crate::{
    LogStore, Space, StateMachine, View, bootstrap, disk_space, metrics, snapshot_trigger, startup_check,
};

/// How long a linearizable read waits before retrying while no leader answers.
const READ_RETRY_DELAY: Duration = Duration::from_millis(50);

/// How long shutdown waits for background tasks to release the log after Raft has stopped.
const LOG_CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// This node's handle to the replicated state and to Raft. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
}

pub(crate) struct Inner {
    raft: RaftHandle,
    view: View,
    caller: Connector,
    proposals: Proposals,
    leadership: watch::Receiver<Leadership>,
    timings: Timings,
    shutdown: CancellationToken,
    tasks: TaskTracker,
    log_open: watch::Receiver<()>,
    failed: watch::Receiver<Option<String>>,
    space: watch::Receiver<Space>,
    members: Arc<Members>,
    quarantine: Quarantine,
    losses: Arc<AtomicU64>,
}

impl Store {
    /// Opens the log and the state, starts Raft, and serves links from other nodes. A new node also starts
    /// forming a cluster with its seeds.
    ///
    /// # Errors
    /// Fails if the stored data is damaged. The message says how to repair the node.
    pub async fn open(options: Options) -> Result<Self, OpenError> {
        let state_dir = options.data_dir.join("state");
        let disk = options.disk;
        let sizes = options.log_sizes;
        let open_log = move |disk: SharedDisk, dir: &Path| LogStore::open(disk, dir, sizes);
        let shutdown = CancellationToken::new();
        let log = open_blocking(&disk, "the log", options.data_dir.join("log"), open_log).await?;
        let log = log.waiting_for_space(shutdown.clone()).reporting_to(options.tasks.clone());
        let mut machine = open_blocking(&disk, "the state", state_dir, StateMachine::open).await?;
        machine.report_to(options.tasks.clone());
        startup_check::check(&options.data_dir, options.node, log.clone(), &mut machine).await?;
        // Sync the data directory, so that new subdirectories survive a power failure. A node that lost its
        // log directory could vote twice in one term.
        let sync = |disk: SharedDisk, dir: &Path| disk.sync_dir(dir);
        open_blocking(&disk, "the data directory", options.data_dir.clone(), sync).await?;
        let read = |disk: SharedDisk, dir: &Path| JoinedCluster::read(&*disk, dir);
        let joined = open_blocking(&disk, "the mark of joining", options.data_dir.clone(), read).await?;
        let read = |disk: SharedDisk, dir: &Path| {
            Ok((markers::load_founders(&*disk, dir)?, markers::is_marked_as_member(&*disk, dir)?))
        };
        let (stored_founders, is_marked_as_member) =
            open_blocking(&disk, "the marks", options.data_dir.clone(), read).await?;
        let snapshots = machine.snapshots();
        let view = machine.view();
        let log_open = log.watch_open();
        let timings = options.timings;
        let me = options.node.0;
        let connect_timeout = timings.election;
        let caller = Connector {
            transport: options.transport,
            disk: disk.clone(),
            from: me,
            boot: Some(options.boot),
            view: view.clone(),
            addresses: AddressBook::default(),
            joined,
            connect_timeout,
            guest: false,
        };
        let clock = Arc::new(ClusterClock::new(options.clock));
        let quarantine = Quarantine::new(log.doubt());
        let network = Network::new(caller.clone(), quarantine.clone());
        let losses = network.losses();
        let config =
            Arc::new(Config { enable_elect: !quarantine.is_on(), ..config(timings, options.compaction)? });
        let (space_sender, space) = watch::channel(Space::default());
        let space_watch = disk_space::watch(
            disk.clone(),
            options.data_dir.clone(),
            options.min_free,
            log.clone(),
            space_sender,
            options.tasks.clone(),
        );
        let raft = Raft::new(me, config, network, log.clone(), machine)
            .await
            .map_err(|e| OpenError::Raft { why: e.into() })?;
        if is_marked_as_member && !raft.is_initialized().await.unwrap_or(true) {
            // Ignore errors here, because the node does not start anyway.
            let _ = raft.shutdown().await;
            return Err(OpenError::Wiped { path: options.data_dir });
        }
        let tasks = TaskTracker::new();
        let (proposals, pending) = Proposals::channel(timings.propose);
        let (leadership_sender, leadership) = watch::channel(Leadership::default());
        let snapshot_every = options.compaction.snapshot_every;
        let (failed_sender, failed) = watch::channel(None);
        tasks.spawn(until_shutdown(shutdown.clone(), space_watch));
        tasks.spawn(until_shutdown(
            shutdown.clone(),
            snapshot_trigger::run(raft.clone(), view.clone(), snapshot_every),
        ));
        tasks.spawn(until_shutdown(
            shutdown.clone(),
            watch_raft(raft.clone(), me, leadership_sender, failed_sender),
        ));
        let probe = Probe {
            node: me,
            name: options.name.to_string(),
            cluster_addr: options.cluster_addr,
            initialized: false,
            expect: options.bootstrap_expect as u64,
            visible_nodes: Vec::new(),
        };
        let (visible_nodes, seen) = watch::channel(Vec::new());
        let (founders, founders_receiver) = watch::channel(stored_founders);
        let (leader_contact_sender, leader_contact) = watch::channel(Instant::now());
        let members = Arc::new(Members {
            tasks: options.tasks,
            raft: raft.clone(),
            view: view.clone(),
            caller: caller.clone(),
            clock: Arc::clone(&clock),
            leadership: leadership.clone(),
            timings,
            rules: VotingRules::new(options.voting, timings.heartbeat),
            me: NodeAddress { name: probe.name.clone(), cluster_addr: probe.cluster_addr.clone() },
            leader_contact,
            removed: watch::Sender::new(None),
            observations: Mutex::default(),
            confirmed_callers: tokio::sync::Mutex::default(),
            signer: OnceLock::new(),
            seeds: options.seeds.clone(),
            data_dir: options.data_dir.clone(),
            processes: members::Processes::default(),
            has_new_address: tokio::sync::Notify::new(),
        });
        tasks.spawn(until_shutdown(shutdown.clone(), members::manage(Arc::clone(&members))));
        tasks.spawn(until_shutdown(shutdown.clone(), members::watch_for_removal(Arc::clone(&members))));
        tasks.spawn(until_shutdown(shutdown.clone(), members::keep_time(Arc::clone(&members))));
        if let Some(doubt) = log.doubt() {
            let inquiry = quarantine::run(quarantine.clone(), doubt, Arc::clone(&members), log);
            tasks.spawn(until_shutdown(shutdown.clone(), inquiry));
        }
        let server = Server {
            raft: raft.clone(),
            view: view.clone(),
            me: probe.clone(),
            visible_nodes: seen,
            founders: founders_receiver,
            receiver: SnapshotReceiver::new(Arc::clone(&snapshots)),
            snapshots,
            clock: Arc::clone(&clock),
            space: space.clone(),
            propose_timeout: timings.propose,
            members: Arc::clone(&members),
            leader_contact: leader_contact_sender,
            quarantine: quarantine.clone(),
        };
        tasks.spawn(Arc::new(server).run(options.incoming, tasks.clone(), shutdown.clone()));
        let proposer = Proposer {
            raft: Some(raft.clone()),
            clock: Arc::clone(&clock),
            caller: caller.clone(),
            leadership: leadership.clone(),
            space: space.clone(),
            forward_timeout: timings.propose,
        };
        tasks.spawn(proposer.run(pending, shutdown.clone()));
        let hand_over =
            members::hand_over_on_low_disk(space.clone(), leadership.clone(), Arc::clone(&members));
        tasks.spawn(until_shutdown(shutdown.clone(), hand_over));
        let inner = Inner {
            raft: raft.clone(),
            view,
            caller: caller.clone(),
            proposals,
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
        let begin = bootstrap::run(bootstrap::Bootstrap {
            store: store.downgrade(),
            raft,
            caller,
            me: probe,
            clock,
            disk,
            visible_nodes,
            founders,
            seeds: options.seeds,
            data_dir: options.data_dir,
        });
        store.inner.tasks.spawn(until_shutdown(store.inner.shutdown.clone(), begin));
        Ok(store)
    }

    pub(crate) fn membership(&self) -> &Members {
        &self.inner.members
    }

    pub(crate) fn tasks(&self) -> &TaskTracker {
        &self.inner.tasks
    }

    pub(crate) fn shutdown_token(&self) -> CancellationToken {
        self.inner.shutdown.clone()
    }

    pub(crate) fn downgrade(&self) -> std::sync::Weak<Inner> {
        Arc::downgrade(&self.inner)
    }

    /// Proposes a command on this node's own behalf, and waits until the leader has committed and applied it.
    /// Use [`Store::on_behalf_of`] for a user's commands.
    ///
    /// # Errors
    /// After [`ProposeError::Unknown`], the command may have been committed. After any other error, it was
    /// not.
    pub async fn propose(&self, command: Command) -> Result<Committed, ProposeError> {
        self.propose_as(None, command).await
    }

    /// Proposes a command with a user's token, or on this node's own behalf if `bearer` is None.
    pub(crate) async fn propose_as(
        &self,
        bearer: Option<Bearer>,
        command: Command,
    ) -> Result<Committed, ProposeError> {
        // Check here as well, because the leader may run an older release that cannot decode the command.
        state_machine::check_release(&self.state(), &command)
            .map_err(|(needed, release)| ProposeError::NotYet { needed, release })?;
        let release = self.state().release;
        self.inner.proposals.propose(bearer, command, release).await
    }

    /// Returns this node's current state, without copying it. It may lag slightly behind the leader's.
    #[must_use]
    pub fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.inner.view.current().state)
    }

    /// Returns the clock that tells the cluster's time on this node.
    #[must_use]
    pub fn clock(&self) -> Arc<ClusterClock> {
        Arc::clone(&self.inner.members.clock)
    }

    /// Returns a handle for reading the state together with its log index.
    #[must_use]
    pub fn view(&self) -> &View {
        &self.inner.view
    }

    /// Watches the index of the last applied entry.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<LogIndex> {
        self.inner.view.index()
    }

    /// Subscribes to the effects of future entries. Effects are hints, and only the leader acts on them.
    #[must_use]
    pub fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)> {
        self.inner.view.effects()
    }

    /// Returns up to `limit` changes after `id`. Wait on [`Self::applied`] for more. If this node has not
    /// reached `id` yet, the result is empty and reports no gap.
    #[must_use]
    pub fn changes_after(&self, id: ChangeId, limit: usize) -> Changes {
        self.inner.view.changes().after(id, limit)
    }

    /// Returns the id to pass to `changes_after` to get only future changes.
    #[must_use]
    pub fn last_change(&self) -> ChangeId {
        self.inner.view.changes().last()
    }

    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// Waits until this node has applied everything that was committed before this call.
    ///
    /// # Errors
    /// [`ProposeError::Unavailable`] when no leader answers in time.
    pub async fn linearizable(&self) -> Result<LogIndex, ProposeError> {
        let read = async {
            // The leader may be changing, or may not know yet that it leads. Ask again until the timeout.
            let mut leadership = self.leadership();
            let index = loop {
                leadership.mark_unchanged();
                match self.leaders_read_index().await {
                    Ok(index) => break index,
                    Err(ProposeError::Unavailable) => {
                        if let Ok(Err(_)) = tokio::time::timeout(READ_RETRY_DELAY, leadership.changed()).await
                        {
                            return Err(ProposeError::Stopped);
                        }
                    }
                    Err(error) => return Err(error),
                }
            };
            let mut applied = self.applied();
            applied.wait_for(|now| *now >= index).await.map_err(|_| ProposeError::Stopped)?;
            Ok(index)
        };
        tokio::time::timeout(self.inner.timings.propose, read).await.unwrap_or(Err(ProposeError::Unavailable))
    }

    async fn leaders_read_index(&self) -> Result<LogIndex, ProposeError> {
        let leadership = self.inner.leadership.borrow().clone();
        let answer = match (leadership.leader, leadership.is_me) {
            (_, true) => read_index(&self.inner.raft).await,
            (Some((leader, address)), false) => {
                let mut connection = Connection::new(self.inner.caller.clone(), leader, address);
                match connection.call(&Request::ReadIndex, self.inner.timings.propose).await {
                    Ok(Response::ReadIndex(index)) => index,
                    _ => return Err(ProposeError::Unavailable),
                }
            }
            (None, false) => return Err(ProposeError::Unavailable),
        };
        answer.map_err(|why| {
            tracing::debug!(why, "linearizable read failed");
            ProposeError::Unavailable
        })
    }

    /// Returns a message for operators while this node's log may lack acknowledged entries, otherwise None.
    #[must_use]
    pub fn quarantine(&self) -> Option<String> {
        self.inner.quarantine.explain(self.has_moved())
    }

    /// Returns how often this node, as leader, found that a member had lost acknowledged entries.
    #[must_use]
    pub fn detected_log_losses(&self) -> u64 {
        self.inner.losses.load(Ordering::Relaxed)
    }

    /// Returns whether this node's disk has enough free space, is low on space, or is full.
    #[must_use]
    pub fn space(&self) -> Space {
        *self.inner.space.borrow()
    }

    #[must_use]
    pub fn status(&self) -> Status {
        Status::from_metrics(&self.inner.raft.metrics().borrow_watched(), self.inner.caller.from)
    }

    /// Waits until Raft stops permanently, for example after a disk error, and returns the reason. The
    /// process must then exit, so that it is not mistaken for a working member.
    pub async fn failed(&self) -> String {
        let mut failed = self.inner.failed.clone();
        let why = failed.wait_for(Option::is_some).await.map(|why| why.clone().unwrap_or_default());
        match why {
            Ok(why) => why,
            // The store was shut down, so no failure will be reported.
            Err(_) => std::future::pending().await,
        }
    }

    /// Stops Raft and all tasks of the store, and waits for them. The data directory may be opened again
    /// afterwards.
    pub async fn shutdown(&self) {
        self.inner.shutdown.cancel();
        if let Err(error) = self.inner.raft.shutdown().await {
            tracing::warn!(%error, "failed to shut down raft cleanly");
        }
        self.inner.tasks.close();
        self.inner.tasks.wait().await;
        let mut open = self.inner.log_open.clone();
        let closed = async { while open.changed().await.is_ok() {} };
        if tokio::time::timeout(LOG_CLOSE_TIMEOUT, closed).await.is_err() {
            tracing::warn!(
                "the log is still in use {} after the store was stopped",
                common::duration::format(LOG_CLOSE_TIMEOUT.as_millis() as u64)
            );
        }
    }
}

impl Inner {
    pub(crate) fn store(self: Arc<Self>) -> Store {
        Store { inner: self }
    }
}

pub(crate) type WeakStore = std::sync::Weak<Inner>;

pub(crate) fn upgrade(weak: &WeakStore) -> Option<Store> {
    weak.upgrade().map(Inner::store)
}

async fn until_shutdown(shutdown: CancellationToken, work: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        () = shutdown.cancelled() => {}
        () = work => {}
    }
}

async fn open_blocking<T: Send + 'static>(
    on: &SharedDisk,
    what: &'static str,
    path: PathBuf,
    open: impl FnOnce(SharedDisk, &Path) -> std::io::Result<T> + Send + 'static,
) -> Result<T, OpenError> {
    let shared = Arc::clone(on);
    let at = path.clone();
    let opened = disk::blocking(&**on, move || open(shared, &at)).await;
    opened.map_err(|source| OpenError::Storage { what, path, source })
}

/// Publishes the leader, the gauges and any fatal error whenever Raft's metrics change.
async fn watch_raft(
    raft: RaftHandle,
    me: u64,
    sender: watch::Sender<Leadership>,
    failed: watch::Sender<Option<String>>,
) {
    let mut receiver = raft.metrics();
    loop {
        let status = Status::from_metrics(&receiver.borrow_watched(), me);
        metrics::record(&status, NodeId(me));
        sender.send_if_modified(|before| {
            let changed = *before != status.leadership;
            *before = status.leadership;
            changed
        });
        if let Some(why) = status.fatal {
            failed.send_replace(Some(why));
        }
        if receiver.changed().await.is_err() {
            if failed.borrow().is_none() {
                failed.send_replace(Some("Raft has stopped".to_owned()));
            }
            return;
        }
    }
}
