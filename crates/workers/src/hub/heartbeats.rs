//! Passes the heartbeats of many workers to the leader in one request.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use actors::gateway::{Answer, LeaseAnswer, MAX_ENVELOPE_BYTES, Rejection, Request, WorkerHeartbeat};
use domain::NodeId;
use tokio::sync::{Notify, oneshot};

use super::Hub;
use crate::lock;

/// The pause after a request, in which the next one fills. A lease counts from its heartbeat, so this only shortens it.
const PAUSE: Duration = Duration::from_millis(50);
/// Leaves room for the answers, which are longer than the heartbeats of idle workers.
const MAX_BATCH_BYTES: u64 = MAX_ENVELOPE_BYTES as u64 / 4;

#[derive(Default)]
pub(super) struct Batch {
    /// A worker's heartbeat replaces its earlier one.
    waiting: Mutex<BTreeMap<NodeId, (WorkerHeartbeat, oneshot::Sender<LeaseAnswer>)>>,
    added: Notify,
}

impl Hub {
    pub(super) async fn renew_lease(&self, worker: NodeId, heartbeat: WorkerHeartbeat) -> LeaseAnswer {
        if codec::size_of(&heartbeat) > MAX_BATCH_BYTES {
            return Err(Rejection::Malformed { why: "the heartbeat is too large".to_owned() });
        }
        let (sender, answer) = oneshot::channel();
        lock(&self.heartbeats.waiting).insert(worker, (heartbeat, sender));
        self.heartbeats.added.notify_one();
        answer.await.unwrap_or(Err(Rejection::NotLeader))
    }

    pub(super) async fn pass_heartbeats_on(&self) {
        loop {
            self.heartbeats.added.notified().await;
            let mut waiting = std::mem::take(&mut *lock(&self.heartbeats.waiting));
            while !waiting.is_empty() {
                let (mut batch, mut senders, mut bytes) = (Vec::new(), Vec::new(), 0);
                while bytes < MAX_BATCH_BYTES
                    && let Some((worker, (heartbeat, sender))) = waiting.pop_first()
                {
                    bytes += codec::size_of(&(worker, &heartbeat));
                    batch.push((worker, heartbeat));
                    senders.push(sender);
                }
                if let Some(Answer::WorkerLeases(leases)) =
                    self.ask_leader(Request::WorkerHeartbeats(batch)).await
                {
                    senders.into_iter().zip(leases).for_each(|(sender, lease)| drop(sender.send(lease)));
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Gives up when the leader changes.
    async fn ask_leader(&self, request: Request) -> Option<Answer> {
        let mut leadership = self.parts.store.leadership();
        let leader = NodeId(leadership.borrow_and_update().leader.as_ref()?.0);
        tokio::select! {
            answer = self.parts.gateway.call(leader, request) => answer.ok(),
            _ = leadership.changed() => None,
        }
    }
}
