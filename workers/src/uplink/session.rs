//! The time for which a worker is linked to one peer.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use actors::checkup::{CaStatus, TaskReport};
use attempt::shells::InputResult;
use cluster_state::ClusterState;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use raft_store::replica::Replica as _;
use raft_store::{Leadership, NodeAddress};
use replication::bulk::{self, BulkRequest, BulkService, FetchError};
use storage::blobs::ByteStream;
use tokio::io::ReadHalf;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, MissedTickBehavior, sleep};
use transport::LinkStream;

use super::{LinkStatus, PendingCall, Uplink};
use crate::protocol::{Answer, LinkRefusal, Purpose, ToPeer, ToWorker, receive, send};

const KEEP_ALIVE: Duration = Duration::from_secs(20);
const TASK_REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// How often an idle worker looks for a better peer, such as its first choice after a restart.
const REBALANCE_INTERVAL: Duration = Duration::from_secs(60);

struct Session<'a> {
    uplink: &'a Uplink,
    addr: &'a str,
    calls: mpsc::UnboundedSender<PendingCall>,
    answers: mpsc::UnboundedSender<ToPeer>,
    pending: Mutex<BTreeMap<u64, oneshot::Sender<Answer>>>,
}

impl Uplink {
    /// `timeout` limits each step until the peer's welcome.
    pub(super) async fn run_session(
        self: &Arc<Self>,
        addr: &str,
        timeout: Duration,
    ) -> Result<Infallible, LinkRefusal> {
        // The control link comes first, because it decides whether this process is the worker.
        let control = self.open_at(addr, &Purpose::Control, timeout).await?;
        let output = self.open_at(addr, &Purpose::Output, timeout).await?;
        let mut task_reports = tokio::time::interval(TASK_REPORT_INTERVAL);
        task_reports.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut obstacles = self.obstacles.subscribe();
        let mut reloads = self.identity.reloads();
        reloads.mark_changed();
        let (reader, mut writer) = tokio::io::split(control.stream);
        let (calls, mut requests) = mpsc::unbounded_channel();
        let (answer_sender, mut answers) = mpsc::unbounded_channel();
        let session =
            Session { uplink: self, addr, calls, answers: answer_sender, pending: Mutex::default() };
        let write = async {
            let mut number = 0;
            loop {
                let message = tokio::select! {
                    Some(answer) = answers.recv() => answer,
                    Ok(()) = reloads.changed() => ToPeer::Ca(CaStatus::from_identity(&self.identity)),
                    // The reports of the tasks explain an overdue proof.
                    Ok(()) = obstacles.changed() => {
                        task_reports.reset_immediately();
                        continue;
                    }
                    _ = task_reports.tick() => {
                        let Some(local) = self.local.get() else { continue };
                        // The peers pass on the reports of all workers every two seconds, so fresh proofs stay here.
                        let mut reports = TaskReport::list(&local.tasks, clock::now());
                        reports.retain(|report| report.failing_since.is_some() || report.proof().is_none());
                        ToPeer::Tasks(reports)
                    }
                    Some((request, answer)) = requests.recv() => {
                        number += 1;
                        session.pending.lock().insert(number, answer);
                        ToPeer::Request(number, request)
                    }
                };
                send(&mut writer, &message).await?;
            }
        };
        tokio::select! {
            ended = session.read(reader, timeout) => Ok(ended?),
            ended = write => ended,
            () = bulk::serve(output, self.clone(), KEEP_ALIVE) => Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            () = session.until_leader_is_silent() => Err(LinkRefusal::Unavailable("the peer does not reach a leader".to_owned())),
            () = session.until_other_peer_is_better() => Err(LinkRefusal::Unavailable("another peer spreads the load better".to_owned())),
        }
    }
}

impl Session<'_> {
    async fn read(&self, mut link: ReadHalf<LinkStream>, timeout: Duration) -> io::Result<Infallible> {
        let uplink = self.uplink;
        let mut state = ClusterState::default();
        let mut has_changed = false;
        let mut message = tokio::time::timeout(timeout, receive(&mut link, codec::MAX_BYTES)).await??;
        loop {
            match message {
                ToWorker::Row(row) => {
                    row.apply(&mut state);
                    has_changed = true;
                }
                ToWorker::Commit { index, now, release, term } => {
                    state.now = now;
                    has_changed |= state.release != release;
                    state.release = release;
                    if std::mem::take(&mut has_changed) {
                        *uplink.state.lock() = Arc::new(state.clone());
                        uplink.applied.send_replace(index);
                    }
                    // To the runners, the peer is the leader. A change makes them send a heartbeat at once.
                    let leader = state.peer_of(uplink.id).map(|peer| (peer.0, NodeAddress::default()));
                    let new = Leadership { term, leader, is_me: false };
                    uplink.leadership.send_if_modified(|old| std::mem::replace(old, new) != *old);
                }
                ToWorker::Welcome(welcome) => {
                    tracing::info!(peer = self.addr, "linked to a peer");
                    uplink.unanswered_since.lock().iter_mut().for_each(|since| *since = Instant::now());
                    uplink.calls.send_replace(self.calls.clone());
                    uplink.status.send_replace(LinkStatus::Linked(welcome.into()));
                }
                ToWorker::Answer(number, answer) => {
                    drop(self.pending.lock().remove(&number).map(|caller| caller.send(answer)))
                }
                ToWorker::ShellInput(number, id, input) => {
                    let result = uplink
                        .local
                        .get()
                        .map_or(InputResult::Ended, |local| local.work.write_to_shell(id, input));
                    drop(self.answers.send(ToPeer::ShellAnswer(number, result)));
                }
                ToWorker::Ping => drop(self.answers.send(ToPeer::Pong)),
                ToWorker::Ca(ca) => drop(uplink.peer_ca.send_replace(Some(ca))),
            }
            message = receive(&mut link, codec::MAX_BYTES).await?;
        }
    }

    async fn until_linked(&self) {
        drop(self.uplink.calls.subscribe().wait_for(|calls| calls.same_channel(&self.calls)).await);
    }

    async fn until_leader_is_silent(&self) {
        self.until_linked().await;
        loop {
            let since = *self.uplink.unanswered_since.lock();
            let patience = self.uplink.patience.lock().at(Instant::now());
            let Some(left) = patience.checked_sub(since.map_or(Duration::ZERO, |since| since.elapsed()))
            else {
                return self.uplink.patience.lock().run_out(Instant::now());
            };
            sleep(left.min(Duration::from_secs(1))).await;
        }
    }

    async fn until_other_peer_is_better(&self) {
        self.until_linked().await;
        loop {
            self.uplink.save_peers().await;
            sleep(REBALANCE_INTERVAL.mul_f64(0.5 + rand::random::<f64>())).await;
            let is_idle = self.uplink.state().held.is_empty();
            if is_idle && self.uplink.ranked_peers().first().is_some_and(|best| best != self.addr) {
                return;
            }
        }
    }
}

impl BulkService for Uplink {
    fn serve(&self, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>> {
        Box::pin(async move { self.local.get().ok_or(FetchError::NotLinked)?.output.serve(wanted).await })
    }
}
