//! A simulated node: a real store in its own tokio runtime. The simulation controls the runtime's clock.
//!
//! The end of the process drops the runtime, and with it everything that ran in the node.

use std::path::PathBuf;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::Duration;

use common::tasks::TaskBoard;
use domain::{BootId, ClusterId, NodeId, Timestamp};
use raft_store::disk::{Disk, atomic_file};
use raft_store::random::Random;
use raft_store::{Bearer, Compaction, LogSizes, Options, Store, TOKEN_FILE, Timings, Voting, identity};
use rand::Rng as _;
use tokio::runtime::{Builder, Runtime};

use crate::disk::MemoryDisk;
use crate::hangs;
use crate::network::{Dial, SimNetwork};
use crate::wall_clock::WallClock;

const ADMIN_SECRET: &str = "troupe_admin";

/// The first token of every simulated cluster.
pub static ADMIN: LazyLock<Bearer> = LazyLock::new(|| Bearer::new(ADMIN_SECRET));

/// Settings shared by all nodes.
#[derive(Debug, Clone)]
pub struct Setting {
    /// Addresses of the first members.
    pub seeds: Vec<String>,
    /// The number of nodes that form a cluster.
    pub expect: usize,
    /// Raft's timeouts.
    pub timings: Timings,
    /// When to write snapshots.
    pub compaction: Compaction,
    /// Which members vote.
    pub voting: Voting,
    /// Sizes of the log files.
    pub log_sizes: LogSizes,
}

/// Passes a value from a task in a node to the simulation.
pub type Slot<T> = Arc<Mutex<Option<T>>>;

/// Takes the value, if there is one.
pub fn take<T>(slot: &Slot<T>) -> Option<T> {
    slot.lock().unwrap_or_else(PoisonError::into_inner).take()
}

/// Stores a value.
pub fn leave<T>(slot: &Slot<T>, value: T) {
    *slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(value);
}

/// Why a process exited by itself.
enum End {
    Failed(String),
    Removed(String),
}

pub struct Process {
    runtime: Runtime,
    opened: Slot<Result<(Store, NodeId), String>>,
    fatal: Slot<End>,
    stopped: Slot<()>,
    pub tasks: TaskBoard,
    /// The store, once it is open.
    pub store: Option<Store>,
    /// A number that is unique among all processes of all nodes.
    pub life: u64,
    /// The last log index that the simulation has checked.
    pub seen: u64,
    /// The last replicated time seen on this node.
    pub time: Timestamp,
    /// When the process was told to stop.
    pub stopping: Option<u64>,
}

pub struct SimNode {
    pub index: usize,
    pub disk: MemoryDisk,
    pub clock: WallClock,
    /// The speed of its runtime's clock, in thousandths of true time.
    pub rate: u64,
    carried: u64,
    /// The process does not run until this time.
    pub paused_until: u64,
    /// The node is not started before this time.
    pub down_until: u64,
    /// None if the node is not running.
    pub process: Option<Process>,
    /// Its id since the last start.
    pub id: Option<NodeId>,
    /// The id that was lost with the old disk, while it still belongs to a member.
    pub lost: Option<NodeId>,
    /// How often its disk has been replaced.
    pub disks: u64,
    /// Whether it was admitted and has to restart as a member.
    pub let_in: bool,
    /// Whether the operator has to admit it.
    pub outside: bool,
}

/// What happened to a process since the last check.
#[derive(Debug)]
pub enum Turn {
    /// The store is open.
    Opened(NodeId),
    /// The store did not open.
    Refused(String),
    /// Raft has stopped permanently.
    Fatal(String),
    /// The node was removed from its cluster and knows it.
    Removed(String),
    /// The process has stopped as requested.
    Stopped,
}

impl SimNode {
    /// Creates a node without starting it.
    #[must_use]
    pub fn new(index: usize, disk: MemoryDisk) -> Self {
        let clock = WallClock::default();
        Self {
            index,
            disk,
            clock,
            rate: 1000,
            carried: 0,
            paused_until: 0,
            down_until: 0,
            process: None,
            id: None,
            lost: None,
            disks: 0,
            let_in: false,
            outside: false,
        }
    }

    pub fn start(&mut self, network: &SimNetwork, setting: &Setting, life: u64) -> std::io::Result<()> {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build()?;
        let opened = Slot::default();
        let fatal = Slot::default();
        let tasks = {
            let _runtime = runtime.enter();
            hangs::new_board()
        };
        let open = open(
            self.index,
            self.disk.clone(),
            self.clock.clone(),
            network.clone(),
            setting.clone(),
            tasks.clone(),
        );
        let proofs = tasks.clone();
        let result = Arc::clone(&opened);
        let failed = Arc::clone(&fatal);
        runtime.spawn(async move {
            let store = open.await;
            let watched = store.as_ref().ok().map(|(store, _)| store.clone());
            leave(&result, store);
            if let Some(store) = watched {
                tokio::select! {
                    biased;
                    why = store.failed() => leave(&failed, End::Failed(why)),
                    never = hangs::step_down_when_unfit(&store, &proofs) => match never {},
                    why = store.removed() => leave(&failed, End::Removed(format!("{why:?}"))),
                }
            }
        });
        let stopped = Slot::default();
        self.process = Some(Process {
            runtime,
            opened,
            fatal,
            stopped,
            tasks,
            store: None,
            life,
            seen: 0,
            time: Timestamp(0),
            stopping: None,
        });
        Ok(())
    }

    /// Runs the process for one millisecond of true time.
    pub fn tick(&mut self, now: u64) {
        if now < self.paused_until {
            return;
        }
        let Some(process) = &self.process else { return };
        self.carried += self.rate;
        while self.carried >= 1000 {
            self.carried -= 1000;
            process.runtime.block_on(async { tokio::time::sleep(Duration::from_millis(1)).await });
        }
    }

    /// Returns what happened since the last call.
    pub fn turn(&mut self) -> Option<Turn> {
        let process = self.process.as_mut()?;
        if take(&process.stopped).is_some() {
            return Some(Turn::Stopped);
        }
        match take(&process.opened) {
            Some(Ok((store, id))) => {
                process.store = Some(store);
                self.id = Some(id);
                return Some(Turn::Opened(id));
            }
            Some(Err(why)) => return Some(Turn::Refused(why)),
            None => {}
        }
        match take(&process.fatal).filter(|_| process.stopping.is_none())? {
            End::Failed(why) => Some(Turn::Fatal(why)),
            End::Removed(why) => Some(Turn::Removed(why)),
        }
    }

    /// Kills the process. Everything it wrote stays in the system's cache.
    pub fn kill(&mut self, network: &SimNetwork) {
        // Stop its streams first, so that its tasks can no longer send anything.
        network.stop(self.index);
        self.process = None;
    }

    /// Replaces its disk by an empty one.
    pub fn wipe(&mut self) {
        self.disk.wipe();
        self.disks += 1;
        self.outside = true;
    }

    /// Writes the file that marks the node as a member, as `troupe node --join` does before it starts.
    pub fn mark(&self, cluster: ClusterId) -> std::io::Result<()> {
        let dir = data_dir(self.index);
        // A failing disk may have left an incomplete file.
        drop(self.disk.remove(&dir.join("joined")));
        let mark = self.disk.create(&dir.join("joined"))?;
        mark.write_all_at(format!("{cluster}\n").as_bytes(), 0)?;
        mark.sync()?;
        self.disk.sync_dir(&dir)
    }

    /// Asks the process to stop cleanly.
    pub fn stop(&mut self, now: u64) {
        let Some(process) = self.process.as_mut() else { return };
        let Some(store) = process.store.clone() else { return };
        process.stopping = Some(now);
        let stopped = Arc::clone(&process.stopped);
        process.runtime.spawn(async move {
            store.hand_over().await;
            store.shutdown().await;
            leave(&stopped, ());
        });
    }

    /// Returns the store if it is open and not stopping.
    #[must_use]
    pub fn store(&self) -> Option<&Store> {
        self.process.as_ref().filter(|process| process.stopping.is_none())?.store.as_ref()
    }

    /// Returns the leader that the node's health report would name.
    #[must_use]
    pub fn live_leader(&self) -> Option<NodeId> {
        // The store reads the clock of its runtime.
        let _runtime = self.process.as_ref()?.runtime.enter();
        self.store()?.live_leader()
    }

    /// Returns whether the node takes its own clock for right.
    #[must_use]
    pub fn trusts_clock(&self) -> bool {
        // Outside its runtime, the node would measure real time.
        let _runtime = self.process.as_ref().map(|process| process.runtime.enter());
        self.store().is_some_and(|store| store.clock().error_millis() == 0)
    }

    /// Returns whether the node fails a proof of progress, or has no leader to prove it with.
    pub fn is_unready(&self) -> bool {
        let Some(process) = &self.process else { return true };
        let _runtime = process.runtime.enter();
        hangs::has_overdue_proof(&process.tasks) || self.store().and_then(Store::live_leader).is_none()
    }

    /// Runs a task in the node.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        if let Some(process) = &self.process {
            process.runtime.spawn(work);
        }
    }
}

fn data_dir(index: usize) -> PathBuf {
    PathBuf::from(format!("/data/n{index}"))
}

async fn open(
    index: usize,
    disk: MemoryDisk,
    clock: WallClock,
    network: SimNetwork,
    setting: Setting,
    tasks: TaskBoard,
) -> Result<(Store, NodeId), String> {
    let data_dir = data_dir(index);
    let node = identity::load_or_create(&disk, &data_dir).map_err(|error| error.to_string())?;
    let token_file = data_dir.join(TOKEN_FILE);
    if !disk.list(&data_dir).is_ok_and(|files| files.contains(&token_file)) {
        atomic_file::write(&disk, &token_file, ADMIN_SECRET.as_bytes()).map_err(|error| error.to_string())?;
    }

    let options = Options {
        data_dir,
        node,
        boot: BootId::new(0, Random.next_u32()),
        name: SimNetwork::name(index).parse().map_err(|error| format!("{error}"))?,
        cluster_addr: SimNetwork::addr(index),
        seeds: setting.seeds,
        bootstrap_expect: setting.expect,
        tasks,
        incoming: Box::new(network.start(index)),
        transport: Arc::new(Dial { network, from: index }),
        disk: Arc::new(disk),
        clock: Arc::new(clock),
        timings: setting.timings,
        log_sizes: setting.log_sizes,
        compaction: setting.compaction,
        voting: setting.voting,
        min_free: 1 << 20,
    };
    let store = Store::open(options).await.map_err(|error| error.to_string())?;
    Ok((store, node))
}
