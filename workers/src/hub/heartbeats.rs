//! Passes the heartbeats of many workers to the leader in one request.

use std::collections::BTreeMap;
use std::time::Duration;

use actors::gateway::{Answer, LeaseAnswer, MAX_ENVELOPE_BYTES, Rejection, Request, WorkerHeartbeat};
use domain::NodeId;
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::Hub;

/// The pause after a request, in which the next one fills. A lease counts from its heartbeat, so this only shortens it.
const PAUSE: Duration = Duration::from_millis(50);
/// Leaves room for the answers, which are longer than the heartbeats of idle workers.
const MAX_BATCH_BYTES: u64 = MAX_ENVELOPE_BYTES as u64 / 4;
/// One lost request must not hold the others up.
const MAX_IN_FLIGHT: usize = 8;

type Waiting = (WorkerHeartbeat, oneshot::Sender<LeaseAnswer>);

#[derive(Default)]
pub(super) struct Batch {
    /// A worker's heartbeat replaces its earlier one.
    waiting: Mutex<BTreeMap<NodeId, Waiting>>,
    added: Notify,
}

impl Batch {
    /// Returns the waiting heartbeats, split into requests.
    fn take(&self) -> Vec<Vec<(NodeId, Waiting)>> {
        let mut requests = BTreeMap::<_, Vec<_>>::new();
        let mut bytes = 0;
        for (worker, waiting) in std::mem::take(&mut *self.waiting.lock()) {
            bytes += codec::size_of(&(worker, &waiting.0));
            requests.entry(bytes / MAX_BATCH_BYTES).or_default().push((worker, waiting));
        }
        requests.into_values().collect()
    }
}

impl Hub {
    pub(super) async fn renew_lease(&self, worker: NodeId, heartbeat: WorkerHeartbeat) -> LeaseAnswer {
        if codec::size_of(&heartbeat) > MAX_BATCH_BYTES {
            return Err(Rejection::Malformed { why: "the heartbeat is too large".to_owned() });
        }
        let (sender, answer) = oneshot::channel();
        self.heartbeats.waiting.lock().insert(worker, (heartbeat, sender));
        self.heartbeats.added.notify_one();
        answer.await.unwrap_or(Err(Rejection::NotLeader))
    }

    pub(super) async fn pass_heartbeats_on(&self) {
        let batches = stream::repeat(()).then(|()| async {
            tokio::time::sleep(PAUSE).await;
            self.heartbeats.added.notified().await;
            stream::iter(self.heartbeats.take())
        });
        let ask = |batch: Vec<(NodeId, Waiting)>| async move {
            let (batch, senders): (_, Vec<_>) =
                batch.into_iter().map(|(worker, (heartbeat, sender))| ((worker, heartbeat), sender)).unzip();
            if let Some(Answer::WorkerLeases(leases)) =
                self.ask_leader(Request::WorkerHeartbeats(batch)).await
            {
                senders.into_iter().zip(leases).for_each(|(sender, lease)| drop(sender.send(lease)));
            }
        };
        batches.flatten().boxed().for_each_concurrent(MAX_IN_FLIGHT, ask).await;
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
