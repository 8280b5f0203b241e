//! Tells a second running copy of a worker from a restart or a move (docs/adr/0056). The worker is the process that
//! answers on its link.

use std::net::SocketAddr;
use std::time::Duration;

use actors::gateway::{Answer, Request, WorkerHeartbeat};
use cluster_state::ClusterState;
use domain::{BootId, NodeId, Reply};
use futures::stream::{FuturesUnordered, StreamExt as _};
use state_machine::LinkWorker;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::{Hub, LinkedWorker};
use crate::protocol::{LinkRefusal, Purpose};

/// Only a link that is open but silent takes this long. A process that has ended has closed its link.
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// Also covers the way to the worker's peer, and ends before a starting worker gives up.
const RELAYED_PING_TIMEOUT: Duration = Duration::from_secs(3);
/// The refusal waits for the announcement. The process calls again within seconds, which repeats one that was lost.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_PINGS: usize = 64;

/// The pings that a session must send. Each sender is told of the answer.
pub(super) type Pings = mpsc::Receiver<oneshot::Sender<()>>;

/// A process with a control link to this peer.
#[derive(Clone)]
pub(super) struct LinkedProcess {
    boot: BootId,
    remote: SocketAddr,
    pings: mpsc::Sender<oneshot::Sender<()>>,
}

impl LinkedProcess {
    async fn ping(self) -> Option<String> {
        let (sender, answer) = oneshot::channel();
        self.pings.send(sender).await.ok()?;
        answer.await.ok().map(|()| self.remote.ip().to_string())
    }
}

impl Hub {
    /// Returns the address of a process other than `except` that is linked here as `worker`, and answers.
    pub async fn ping_worker(&self, worker: NodeId, except: BootId) -> Option<String> {
        let processes = self.find(worker)?.processes.lock().clone();
        let pings = processes.into_iter().filter(|process| process.boot != except).map(LinkedProcess::ping);
        let mut answers = FuturesUnordered::from_iter(pings).filter_map(std::future::ready);
        timeout(PING_TIMEOUT, answers.next()).await.ok()?
    }

    /// Refuses a copy. For a control link, also records the process and this peer as the worker's.
    pub(super) async fn admit_process(
        &self,
        worker: &LinkedWorker,
        purpose: &Purpose,
        boot: Option<BootId>,
        remote: SocketAddr,
    ) -> Result<Pings, LinkRefusal> {
        let state = self.parts.store.state();
        if let Some(boot) = boot.filter(|boot| state.is_replaced(worker.id, *boot)) {
            self.refuse_copy(&state, worker.id, boot).await?;
            let waits = match purpose {
                // `apply` decides, but a process that waits should not add to the log with each try.
                Purpose::Control => state.check_takeover(worker.id, boot).err().map(|why| why.to_string()),
                Purpose::Output => Some("another process has linked as this worker".to_owned()),
                Purpose::Blobs | Purpose::Sources(_) | Purpose::Http | Purpose::RawHttp => None,
            };
            if waits.is_some() && *purpose == Purpose::Control {
                self.announce_successor(worker.id, boot).await;
            }
            waits.map_or(Ok(()), |why| Err(LinkRefusal::Unavailable(why)))?;
        }
        let (sender, pings) = mpsc::channel(MAX_PINGS);
        if *purpose != Purpose::Control {
            return Ok(pings);
        }
        // Before the commit, because other peers ping as soon as they have applied it.
        if let Some(boot) = boot {
            let mut processes = worker.processes.lock();
            processes.retain(|process| !process.pings.is_closed());
            processes.push(LinkedProcess { boot, remote, pings: sender });
        }
        let claim = boot.and_then(|boot| state.claim_of(worker.id, boot)).into();
        drop(state);
        // This also makes the first view newer than any that another peer has sent.
        match self.commit(LinkWorker { worker: worker.id, peer: self.id(), claim }.into()).await {
            Ok(Reply::Refused(refusal)) => Err(LinkRefusal::Unavailable(refusal.to_string())),
            Ok(_) => Ok(pings),
            Err(error) => Err(LinkRefusal::Unavailable(error.to_string())),
        }
    }

    /// Tells the leader that a process waits until the worker's earlier one is declared lost. The leader rejects the
    /// heartbeat, but no longer waits for the earlier process beyond its lease.
    async fn announce_successor(&self, worker: NodeId, boot: BootId) {
        let heartbeat = WorkerHeartbeat { boot, holdings: Vec::new(), slots: 0 };
        drop(timeout(ANNOUNCEMENT_TIMEOUT, self.renew_lease(worker, heartbeat)).await);
    }

    async fn refuse_copy(
        &self,
        state: &ClusterState,
        worker: NodeId,
        boot: BootId,
    ) -> Result<(), LinkRefusal> {
        let Some((peer, name)) = state.peer_of(worker).zip(state.member_name(worker)) else { return Ok(()) };
        let ping = self.parts.gateway.call(peer, Request::PingWorker { worker, except: boot });
        match timeout(RELAYED_PING_TIMEOUT, ping).await {
            Ok(Ok(Answer::WorkerAddress(Some(first_addr)))) => {
                Err(LinkRefusal::Copy { name: name.to_string(), first_addr })
            }
            _ => Ok(()),
        }
    }
}
