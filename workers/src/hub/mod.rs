//! A peer's side: accepts the links of workers, and knows the ones that are linked now.

mod heartbeats;
mod links;
mod pace;
mod processes;
mod proposals;
mod reads;
mod requests;
mod session;
mod task_reports;
mod uploads;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use actors::checkup::{CaStatus, TaskReport, WorkerTroubles};
use actors::fitness::Obstacle;
use actors::gateway::{Answer, Gateway, Outcome, Rejection};
use attempt::LocalPeer;
use attempt::shells::{InputResult, ShellInput};
use domain::{ChangeSubject, NodeId, RunChange, ShellId};
use executors::ContainerWork;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use raft_store::{ProposeError, Store};
use replication::ClusterStorage;
use replication::bulk::WorkerLinks;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use transport::{Identity, Link};

use crate::view::OtherRuns;

/// A busy cluster applies thousands of entries per second.
const MIN_WAKE_INTERVAL: Duration = Duration::from_millis(10);
/// Keeps a checkup within the size of a message.
const MAX_REPORTED_OBSTACLES: usize = 100;
/// A link can stay open although nothing passes. Whatever its lease, a worker asks for the time more often.
const MAX_SILENCE: Duration = Duration::from_secs(15);

/// Serves a connection that a worker's HTTP port passes on.
pub type ServeHttp = Box<dyn Fn(Link, &crate::protocol::Purpose) -> BoxFuture<'static, ()> + Send + Sync>;

pub struct HubParts {
    pub store: Store,
    pub gateway: Gateway,
    pub identity: Identity,
    pub storage: ClusterStorage,
    pub outputs: WorkerLinks,
    pub work: ContainerWork,
    pub peer: LocalPeer,
    pub mirrors: git::Mirrors,
    /// See [`crate::protocol::Welcome`].
    pub settings: String,
    /// Says why workers are better off with another peer, if they are.
    pub stall: Box<dyn Fn() -> Option<Obstacle> + Send + Sync>,
    pub serve_http: ServeHttp,
}

pub struct Hub {
    parts: HubParts,
    workers: Mutex<BTreeMap<NodeId, Arc<LinkedWorker>>>,
    /// Notified when `workers` gets an entry.
    has_workers: Notify,
    heartbeats: heartbeats::Batch,
    uploads: uploads::Uploads,
}

type ShellCall = (ShellId, ShellInput, oneshot::Sender<InputResult>);

/// A worker with at least one link to this peer.
struct LinkedWorker {
    id: NodeId,
    /// Closes all its links.
    closed: CancellationToken,
    /// Each closes the link of that purpose when a newer one arrives.
    control: Mutex<CancellationToken>,
    output: Mutex<CancellationToken>,
    /// Clients of its HTTP port must not use up the links that its jobs need.
    http_links: Semaphore,
    other_links: Semaphore,
    uploads: Semaphore,
    /// Notified when its view may have changed.
    changed: Notify,
    /// Open while it has a session here.
    shell_calls: Mutex<Option<mpsc::Sender<ShellCall>>>,
    /// When its last message arrived on a control link.
    heard_at: Mutex<Instant>,
    obstacles: Mutex<Vec<Obstacle>>,
    clock_error_millis: AtomicI64,
    other_runs: Mutex<OtherRuns>,
    paces: pace::Paces,
    processes: Mutex<Vec<processes::LinkedProcess>>,
    /// As it has last reported.
    ca: Mutex<Option<CaStatus>>,
    tasks: Mutex<Vec<TaskReport>>,
}

impl Hub {
    #[must_use]
    pub fn new(parts: HubParts) -> Arc<Self> {
        Arc::new(Self {
            parts,
            workers: Mutex::default(),
            has_workers: Notify::new(),
            heartbeats: Default::default(),
            uploads: Default::default(),
        })
    }

    /// Serves workers until the future is dropped.
    pub async fn run(self: Arc<Self>, incoming: &mut mpsc::Receiver<Link>) {
        tokio::join!(self.accept_links(incoming), self.pass_heartbeats_on(), self.wake_sessions());
    }

    #[must_use]
    pub fn troubles(&self) -> WorkerTroubles {
        let state = self.parts.store.state();
        let mut troubles = WorkerTroubles::default();
        let own_ca = CaStatus::from_identity(&self.parts.identity);
        for (id, _) in state.workers.iter().filter(|(_, worker)| worker.peer == Some(self.id())) {
            match self
                .find(*id)
                .filter(|worker| worker.shell_calls.lock().as_ref().is_some_and(|calls| !calls.is_closed()))
                .filter(|worker| worker.heard_at.lock().elapsed() < MAX_SILENCE)
            {
                Some(worker) => {
                    troubles.obstacles.extend(worker.obstacles.lock().iter().map(|one| (*id, one.clone())));
                    troubles.tasks.extend(worker.tasks.lock().iter().map(|one| (*id, one.clone())));
                    let error = worker.clock_error_millis.load(Ordering::Relaxed);
                    troubles.clock_errors.extend((error != 0).then_some((*id, error)));
                    if worker.ca.lock().as_ref().is_some_and(|ca| ca.is_behind(&own_ca)) {
                        troubles.without_ca.push(*id);
                    }
                }
                None => troubles.unlinked.push(*id),
            }
        }
        task_reports::fit_into_checkup(&mut troubles.tasks);
        troubles.obstacles.truncate(MAX_REPORTED_OBSTACLES);
        troubles.clock_errors.truncate(MAX_REPORTED_OBSTACLES);
        troubles.refused_log_bytes = self.refused_log_bytes().unwrap_or(0).into();
        troubles
    }

    pub async fn write_to_shell(&self, worker: NodeId, id: ShellId, input: ShellInput) -> Outcome {
        let calls = self.find(worker).and_then(|worker| worker.shell_calls.lock().clone());
        let (sender, answer) = oneshot::channel();
        calls.ok_or(Rejection::Unavailable)?.try_send((id, input, sender)).map_err(|_| Rejection::Busy)?;
        let answer = tokio::time::timeout(Duration::from_secs(5), answer).await;
        answer.ok().and_then(Result::ok).map(Answer::ShellInput).ok_or(Rejection::Unavailable)
    }

    fn id(&self) -> NodeId {
        self.parts.storage.parts().node
    }

    fn find(&self, worker: NodeId) -> Option<Arc<LinkedWorker>> {
        self.workers.lock().get(&worker).cloned()
    }

    /// Wakes only the workers that a change concerns. What has no change of its own, such as another job's new cache,
    /// reaches a worker with the answer to its next heartbeat.
    async fn wake_sessions(&self) {
        let store = &self.parts.store;
        let mut applied = store.applied();
        let mut seen = store.last_change();
        while applied.changed().await.is_ok() {
            if self.workers.lock().is_empty() {
                self.has_workers.notified().await;
                seen = store.last_change();
            }
            let changes = store.changes_after(seen, usize::MAX);
            let state = store.state();
            seen = changes.next;
            let wake = |node| drop(self.find(node).inspect(|worker| worker.changed.notify_one()));
            for change in changes.items {
                match change.subject {
                    ChangeSubject::Job { node, attempt: 1.., .. } | ChangeSubject::Node { node, .. } => {
                        wake(node)
                    }
                    ChangeSubject::Run { run, how: RunChange::Paused | RunChange::Resumed, .. } => {
                        state.jobs_of(run).for_each(|(_, job)| wake(job.node));
                    }
                    ChangeSubject::Job { .. } | ChangeSubject::Run { .. } => {}
                }
            }
            drop(state);
            tokio::time::sleep(MIN_WAKE_INTERVAL).await;
        }
    }
}

fn denied(why: impl ToString) -> ProposeError {
    ProposeError::Denied { why: why.to_string() }
}
