//! A worker's side: stays linked to one peer, and moves to another when that one fails.

mod patience;
mod peers;
mod services;
mod session;
mod time;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use actors::fitness::{Fitness, Obstacle};
use attempt::work::Work;
use clock::{ClusterClock, SystemClock};
use cluster_state::ClusterState;
use common::Backoff;
use common::tasks::TaskBoard;
use domain::{BootId, LogIndex, NodeId};
use parking_lot::Mutex;
use raft_store::{CopyNotice, Leadership, ProposeError};
use replication::bulk::BulkService;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use transport::{Dialer, Identity};

use crate::protocol::{Answer, LinkRefusal, PeerCa, Welcome};
use crate::requests::{Call, Request};

/// How long a request waits for a link.
const LINK_TIMEOUT: Duration = Duration::from_secs(10);
/// Peers that were left within this time are tried last, so that two bad ones cannot hide a good one.
const AVOID_TIME: Duration = Duration::from_secs(25);
/// The pause after all peers have failed.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

type PendingCall = (Request, oneshot::Sender<Answer>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkStatus {
    /// Says why there is no link.
    Unlinked(String),
    Linked(Arc<Welcome>),
    Removed,
    /// Another process runs as this worker.
    Copy(CopyNotice),
}

impl LinkStatus {
    /// Returns whether the process must end.
    #[must_use]
    pub fn is_final(&self) -> bool {
        matches!(self, Self::Removed | Self::Copy(_))
    }
}

/// What answers the peer's requests.
pub struct LocalServices {
    pub output: Arc<dyn BulkService>,
    pub work: Arc<dyn Work>,
    pub fitness: Fitness,
    pub tasks: TaskBoard,
}

/// Stands in for the store, the other nodes and the keys, which a worker lacks.
pub struct Uplink {
    id: NodeId,
    /// None if it only asks on behalf of a process that runs here.
    boot: Option<BootId>,
    identity: Identity,
    dialer: Dialer,
    peers_file: PathBuf,
    /// The addresses in that file when it was last read.
    saved_peers: Mutex<Vec<String>>,
    seeds: Vec<String>,
    /// None until a peer has said.
    peer_ca: watch::Sender<Option<PeerCa>>,
    local: OnceLock<LocalServices>,
    /// The obstacles in the last heartbeat.
    obstacles: watch::Sender<Vec<Obstacle>>,
    state: Mutex<Arc<ClusterState>>,
    applied: watch::Sender<LogIndex>,
    leadership: watch::Sender<Leadership>,
    status: watch::Sender<LinkStatus>,
    /// Open during a session.
    calls: watch::Sender<mpsc::UnboundedSender<PendingCall>>,
    patience: Mutex<patience::Patience>,
    /// When the first heartbeat was sent that has not renewed the lease.
    unanswered_since: Mutex<Option<Instant>>,
    /// How long jobs without a mark go on without a peer.
    safe_job_time: Mutex<Duration>,
    clock: Arc<ClusterClock>,
}

impl std::fmt::Debug for Uplink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Uplink").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Uplink {
    /// Blocking.
    #[must_use]
    pub fn new(
        id: NodeId,
        boot: Option<BootId>,
        identity: Identity,
        data_dir: &Path,
        seeds: &[String],
    ) -> Arc<Self> {
        let peers_file = Self::peers_file(data_dir);
        Arc::new(Self {
            id,
            boot,
            dialer: Dialer::new(identity.clone()),
            identity,
            saved_peers: Mutex::new(peers::read_addresses(&peers_file)),
            peers_file,
            seeds: seeds.to_vec(),
            peer_ca: watch::Sender::default(),
            local: OnceLock::new(),
            obstacles: watch::Sender::default(),
            state: Mutex::default(),
            applied: watch::Sender::default(),
            leadership: watch::Sender::default(),
            status: watch::Sender::new(LinkStatus::Unlinked("it is starting".to_owned())),
            calls: watch::Sender::new(mpsc::unbounded_channel().0),
            patience: Mutex::default(),
            unanswered_since: Mutex::default(),
            safe_job_time: Mutex::default(),
            clock: Arc::new(ClusterClock::new(Arc::new(SystemClock))),
        })
    }

    /// The file has one address in each line.
    #[must_use]
    pub fn peers_file(data_dir: &Path) -> PathBuf {
        data_dir.join("peers")
    }

    /// Only the first call has an effect.
    pub fn answer_with(&self, local: LocalServices) {
        self.local.get_or_init(|| local);
    }

    #[must_use]
    pub fn status(&self) -> watch::Receiver<LinkStatus> {
        self.status.subscribe()
    }

    #[must_use]
    pub fn peer_ca(&self) -> watch::Receiver<Option<PeerCa>> {
        self.peer_ca.subscribe()
    }

    /// Keeps a session until [the status is final](LinkStatus::is_final), or the future is dropped.
    pub async fn run(self: Arc<Self>) {
        tokio::select! {
            () = self.stay_linked() => {}
            never = self.keep_time() => match never {},
        }
    }

    async fn stay_linked(self: &Arc<Self>) {
        let mut failed_rounds = 0_u32;
        let mut left_at = BTreeMap::<String, Instant>::new();
        loop {
            let mut peers = self.ranked_peers();
            let mut failures = Vec::new();
            peers.sort_by_key(|addr| left_at.get(addr).copied());
            // Overloaded peers get more time in each round.
            let timeout = self.patience.lock().at(Instant::now()).saturating_mul(1 + failed_rounds.min(5));
            failed_rounds = failed_rounds.saturating_add(1);
            for addr in peers {
                let Err(why) = Box::pin(self.run_session(&addr, timeout)).await;
                let end = match why.clone() {
                    LinkRefusal::Removed => Some(LinkStatus::Removed),
                    LinkRefusal::Copy { name, first_addr } => {
                        Some(LinkStatus::Copy(CopyNotice { name, first_addr }))
                    }
                    LinkRefusal::Unavailable(_) | LinkRefusal::Denied => None,
                };
                if let Some(end) = end {
                    self.status.send_replace(end);
                    return;
                }
                failures.push(format!("{addr}: {why}"));
                if matches!(*self.status.borrow(), LinkStatus::Linked(_)) {
                    tracing::info!(peer = addr, %why, "the link to the peer has ended");
                    left_at.retain(|_, at| at.elapsed() < AVOID_TIME);
                    left_at.insert(addr, Instant::now());
                    failed_rounds = 0;
                    break;
                }
            }
            let why = if failures.is_empty() {
                "it knows none; set cluster.seeds".to_owned()
            } else {
                failures.join("; ")
            };
            if failed_rounds.is_power_of_two() {
                tracing::warn!(why, "cannot link to any peer; trying again");
            }
            self.status.send_replace(LinkStatus::Unlinked(why));
            tokio::time::sleep(BACKOFF.delay(failed_rounds).mul_f64(rand::random())).await;
            if failed_rounds > 0 {
                self.reload_peers().await;
            }
        }
    }

    /// Asks this worker's peer.
    pub async fn call<C: Call>(&self, call: C) -> Result<C::Answer, ProposeError> {
        let request: Request = call.into();
        let (sender, answer) = oneshot::channel();
        let mut calls = self.calls.subscribe();
        let sent =
            async { calls.wait_for(|calls| !calls.is_closed()).await.ok()?.send((request, sender)).ok() };
        tokio::time::timeout(LINK_TIMEOUT, sent).await.ok().flatten().ok_or(ProposeError::Unavailable)?;
        match answer.await {
            // It is the peer that stops, not this node.
            Err(_) | Ok(Err(ProposeError::Stopped)) => Err(ProposeError::Unknown),
            Ok(answer) => codec::decode(&answer?, codec::MAX_BYTES)
                .map_err(|error| ProposeError::Denied { why: error.to_string() }),
        }
    }
}
