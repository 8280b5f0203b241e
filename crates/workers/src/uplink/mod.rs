//! A worker's side: stays linked to one peer, and moves to another when that one fails.

mod patience;
mod peers;
mod services;
mod session;
mod time;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use actors::fitness::Fitness;
use attempt::work::Work;
use common::Backoff;
use domain::{ClusterState, LogIndex, NodeId};
use raft_store::clock::{ClusterClock, SystemClock};
use raft_store::{Leadership, ProposeError};
use replication::bulk::BulkService;
use serde::de::DeserializeOwned;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use transport::Dialer;

use crate::lock;
use crate::protocol::{Answer, LinkRefusal, Request, Welcome};

/// How long a request waits for a link.
const LINK_TIMEOUT: Duration = Duration::from_secs(10);
/// Peers that were left within this time are tried last, so that two bad ones cannot hide a good one.
const AVOID_TIME: Duration = Duration::from_secs(25);
/// The pause after all peers have failed.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

type Call = (Request, oneshot::Sender<Answer>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkStatus {
    /// Says why there is no link.
    Unlinked(String),
    Linked(Arc<Welcome>),
    Removed,
}

/// What answers the peer's requests.
pub struct LocalServices {
    pub output: Arc<dyn BulkService>,
    pub work: Arc<dyn Work>,
    pub fitness: Fitness,
}

/// Stands in for the store, the other nodes and the keys, which a worker lacks.
pub struct Uplink {
    id: NodeId,
    dialer: Dialer,
    peers_file: PathBuf,
    /// The addresses of peers that were known at the start.
    seeds: Vec<String>,
    local: OnceLock<LocalServices>,
    state: Mutex<Arc<ClusterState>>,
    applied: watch::Sender<LogIndex>,
    leadership: watch::Sender<Leadership>,
    status: watch::Sender<LinkStatus>,
    /// Open during a session.
    calls: watch::Sender<mpsc::UnboundedSender<Call>>,
    patience: Mutex<patience::Patience>,
    /// When the first heartbeat was sent that has not renewed the lease.
    unanswered_since: Mutex<Option<Instant>>,
    /// How long jobs that are safe to run twice go on without a peer.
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
    pub fn new(id: NodeId, dialer: Dialer, data_dir: &Path, seeds: &[String]) -> Arc<Self> {
        let peers_file = Self::peers_file(data_dir);
        let saved = std::fs::read_to_string(&peers_file).unwrap_or_default();
        Arc::new(Self {
            id,
            dialer,
            peers_file,
            seeds: saved.lines().map(str::to_owned).chain(seeds.iter().cloned()).collect(),
            local: OnceLock::new(),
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

    /// Keeps a session until this worker is removed, or the future is dropped.
    pub async fn run(self: Arc<Self>) {
        tokio::select! {
            () = self.stay_linked() => {}
            never = self.keep_time() => match never {},
        }
    }

    async fn stay_linked(self: &Arc<Self>) {
        let (mut failed_rounds, mut left_at) = (0_u32, BTreeMap::<String, Instant>::new());
        loop {
            let (mut peers, mut failures) = (self.ranked_peers(), Vec::new());
            peers.sort_by_key(|addr| left_at.get(addr).copied());
            // Overloaded peers get more time in each round.
            let timeout = lock(&self.patience).at(Instant::now()).saturating_mul(1 + failed_rounds.min(5));
            failed_rounds = failed_rounds.saturating_add(1);
            for addr in peers {
                let Err(why) = Box::pin(self.run_session(&addr, timeout)).await;
                if why == LinkRefusal::Removed {
                    self.status.send_replace(LinkStatus::Removed);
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
        }
    }

    /// Asks this worker's peer. [`Request`] names the type of each answer.
    pub async fn call<T: DeserializeOwned>(&self, request: Request) -> Result<T, ProposeError> {
        let ((sender, answer), mut calls) = (oneshot::channel(), self.calls.subscribe());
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
