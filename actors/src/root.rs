//! Starts a node's actors under one root supervisor, and passes the requests of other nodes on to them.
//!
//! [`start`] takes all dependencies as [`ActorDependencies`]. It returns a [`Handle`], with which the node
//! reaches the actors and stops them. A worker starts only a part of the tree ([`start_worker`]).

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use attempt::work::Work;
use domain::{BootId, NodeId, Refusal, Reply};
use futures::future::BoxFuture;
use replication::ClusterStorage;
use state_machine::{Command, SetDrain};

use crate::gateway::{
    self, Answer, Gateway, Handler, LeaseAnswer, Outcome, PeerLinks, Rejection, Request, WorkerHeartbeat,
};
use crate::health::StatusBoard;
use crate::leader;
use crate::queue::{self, HeartbeatReceiver};
use crate::replica::{ProposeError, SharedReplica};
use crate::runner::{self, Runners, WorkflowSources};
use crate::supervisor::{Child, Policy, Root};

/// Maximum number of tries to tell the cluster that this node is leaving.
const MAX_LEAVE_TRIES: u32 = 3;
const LEAVE_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Answers the requests that the actors cannot, such as that for a health report. The node sets it once it
/// runs ([`Handle::answer_other_requests`]).
type OuterHandler = Arc<OnceLock<Handler>>;

pub struct ActorDependencies {
    pub replica: SharedReplica,
    /// Runs the attempts.
    pub work: Arc<dyn Work>,
    pub sources: WorkflowSources,
    /// Links to other nodes. None for a node that runs alone.
    pub wire: Option<PeerLinks>,
    /// Serves logs and artifacts to other nodes ([`crate::bulk::child`]). None for a node that runs alone.
    pub bulk: Option<Child>,
    pub gateway: gateway::Options,
    pub queue: queue::Options,
    pub runner: runner::Options,
    /// May already have other children of the node.
    pub root: Root,
}

impl std::fmt::Debug for ActorDependencies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ActorDependencies").field("runner", &self.runner).finish_non_exhaustive()
    }
}

/// Controls a node's running actors, and shuts them down.
pub struct Handle {
    node: NodeId,
    boot: BootId,
    replica: SharedReplica,
    root: Root,
    gateway: Gateway,
    runners: Runners,
    heartbeats: HeartbeatReceiver,
    outer: OuterHandler,
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handle").field("node", &self.node).finish_non_exhaustive()
    }
}

#[derive(Debug, thiserror::Error)]
#[error("failed to start the actors: {why}")]
pub struct StartError {
    pub why: String,
}

#[derive(Debug, thiserror::Error)]
pub enum LeaveError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

/// Starts the gateway, the leader's children, the runners and the replication tasks under one supervisor.
///
/// # Errors
/// [`StartError`] when a child fails to start and its restart cannot be scheduled.
pub async fn start(parts: ActorDependencies) -> Result<Handle, StartError> {
    start_tree(parts, None).await
}

/// Starts only the runners, as a worker needs. `peer` passes their heartbeats to the peer that the worker is
/// linked to.
///
/// # Errors
/// Fails like [`start`].
pub async fn start_worker(parts: ActorDependencies, peer: Handler) -> Result<Handle, StartError> {
    start_tree(parts, Some(peer)).await
}

/// `peer` is set only on a worker. It then handles all requests of the worker's actors, in place of the
/// `RequestRouter`.
async fn start_tree(parts: ActorDependencies, peer: Option<Handler>) -> Result<Handle, StartError> {
    let ActorDependencies { replica, work, sources, wire, bulk, gateway, queue, runner, root } = parts;
    let policy = root.policy().clone();
    let node = runner.facts.node;
    let boot = runner.facts.boot;
    let storage = runner.storage.clone();
    let is_worker = peer.is_some();

    // No actor may write blobs before this has ended.
    remove_half_written_blobs(&storage).await;

    // Create the handles through which the actors reach each other.
    let heartbeats = HeartbeatReceiver::default();
    let runners = Runners::new(Arc::clone(&replica), work, runner);
    let outer = OuterHandler::default();
    let handler = peer.unwrap_or_else(|| {
        let router = RequestRouter {
            replica: Arc::clone(&replica),
            heartbeats: heartbeats.clone(),
            runners: runners.clone(),
            outer: Arc::clone(&outer),
        };
        Arc::new(move |request| Box::pin(router.clone().answer(request)))
    });
    let (gateway, sessions) = Gateway::new(gateway, Arc::clone(&replica), handler, wire);

    // The children start in this order, and stop in the opposite one.
    let mut children = Vec::new();
    children.extend(sessions);
    children.extend(bulk);
    if !is_worker {
        children.push(blob_keeper(storage.clone()));
        children.push(log_keeper(storage.clone()));
        children.push(leader::child(
            Arc::clone(&replica),
            storage,
            gateway.clone(),
            heartbeats.clone(),
            queue,
            policy.clone(),
        ));
    }
    children.push(runner_supervisor(runners.clone(), gateway.clone(), sources, policy));

    children.into_iter().for_each(|child| root.add(child));
    if !root.has_started_all().await {
        return Err(StartError { why: root.failed().await });
    }
    Ok(Handle { node, boot, replica, root, gateway, runners, heartbeats, outer })
}

async fn remove_half_written_blobs(storage: &ClusterStorage) {
    let blobs = storage.parts().blobs.clone();
    let removed = tokio::task::spawn_blocking(move || blobs.remove_temporaries()).await;
    if !matches!(removed, Ok(Ok(()))) {
        tracing::warn!(?removed, "failed to remove half-written blobs");
    }
}

/// Builds the task that keeps blobs (stored logs, artifacts and caches) replicated, and maintains the index
/// of provenance statements.
fn blob_keeper(storage: ClusterStorage) -> Child {
    keeper("blob keeper", storage, |storage| {
        Box::pin(async {
            tokio::select! {
                never = Box::pin(storage.maintain_blobs()) => never,
                never = provenance::index::maintain(storage) => never,
            }
        })
    })
}

/// Builds the task that keeps the logs of running attempts replicated.
fn log_keeper(storage: ClusterStorage) -> Child {
    keeper("log keeper", storage, |storage| Box::pin(storage.maintain_logs()))
}

/// Builds a task that runs `maintain` until it is stopped.
fn keeper(
    name: &'static str,
    storage: ClusterStorage,
    maintain: fn(&ClusterStorage) -> BoxFuture<'_, Infallible>,
) -> Child {
    Child::task(name, move |stop| {
        let storage = storage.clone();
        Box::pin(async move {
            stop.run_until_cancelled(maintain(&storage)).await;
            Ok(())
        })
    })
}

fn runner_supervisor(runners: Runners, gateway: Gateway, sources: WorkflowSources, policy: Policy) -> Child {
    Child::supervisor("runner supervisor", policy, move || runner::children(&runners, &gateway, &sources))
}

/// Passes each request that the gateway receives to the part of the node that answers it.
#[derive(Clone)]
struct RequestRouter {
    replica: SharedReplica,
    heartbeats: HeartbeatReceiver,
    runners: Runners,
    outer: OuterHandler,
}

impl RequestRouter {
    async fn answer(self, request: Request) -> Outcome {
        match request {
            // The gateway handles introductions itself.
            Request::Ping | Request::Introduce { .. } => Ok(Answer::Done),

            Request::StartAttempt { attempt, fence } => self.runners.start(attempt, fence).await,
            Request::CancelAttempt { attempt, fence } => self.runners.cancel(attempt, fence).await,
            Request::StartExpansion { delivery, fence } => self.runners.expand(delivery, fence).await,
            Request::WriteToShell { id, input } => {
                Ok(Answer::ShellInput(self.runners.work().write_to_shell(id, input)))
            }

            Request::Heartbeat { node, boot, holdings, slots } => {
                self.heartbeats.heartbeat(&self.replica, node, boot, holdings, slots).map(Answer::Lease)
            }
            Request::WorkerHeartbeats(heartbeats) => {
                let leases = heartbeats
                    .into_iter()
                    .map(|(worker, heartbeat)| self.renew_worker_lease(worker, heartbeat));
                Ok(Answer::WorkerLeases(leases.collect()))
            }
            Request::Absences => self.heartbeats.absences(&self.replica),

            Request::Checkup | Request::WriteToWorkerShell { .. } | Request::PingWorker { .. } => {
                let handler = self.outer.get().ok_or(Rejection::Unavailable)?;
                handler(request).await
            }
        }
    }

    fn renew_worker_lease(&self, worker: NodeId, heartbeat: WorkerHeartbeat) -> LeaseAnswer {
        // A peer may pass on the heartbeats of workers, but may not speak for another peer.
        if !self.replica.state().is_worker(worker) {
            return Err(Rejection::NotRegistered);
        }

        let WorkerHeartbeat { boot, holdings, slots } = heartbeat;
        self.heartbeats.heartbeat(&self.replica, worker, boot, holdings, slots)
    }
}

impl Handle {
    #[must_use]
    pub fn gateway(&self) -> &Gateway {
        &self.gateway
    }

    #[must_use]
    pub fn runners(&self) -> &Runners {
        &self.runners
    }

    /// Returns the heartbeat receiver, which knows the live nodes while this node is the leader.
    #[must_use]
    pub fn heartbeats(&self) -> &HeartbeatReceiver {
        &self.heartbeats
    }

    /// Stops new placements on this node until its process restarts, then waits until all attempts here have
    /// ended and are reported. With `requeue`, the attempts are stopped now and their jobs are queued again.
    /// If the future is dropped, attempts that still run are left for the restarted node to adopt.
    ///
    /// # Errors
    /// Returns [`LeaveError`] immediately, without waiting for attempts, if the drain cannot be committed.
    pub fn leave(&self, requeue: bool) -> impl Future<Output = Result<(), LeaveError>> + Send + use<> {
        let replica = Arc::clone(&self.replica);
        let runners = self.runners.clone();
        let node = self.node;
        let boot = Some(self.boot);

        async move {
            // `until` is the drain's deadline, at which the node stops the attempts that still run.
            // Use the cluster's time, so that every node that applies this sees the deadline as already past.
            let until = requeue.then(|| replica.state().now);
            commit_drain(&replica, SetDrain { node, drain: true, until, boot }.into()).await?;

            runners.wait_until_idle().await;
            Ok(())
        }
    }

    /// Returns whether the cluster has jobs on this node.
    #[must_use]
    pub fn has_jobs(&self) -> bool {
        self.replica.state().held_jobs(self.node).next().is_some()
    }

    /// Tells the cluster that this process stops and leaves its jobs running. The leader then waits longer for the node.
    ///
    /// # Errors
    /// Fails if that cannot be committed.
    pub fn announce_restart(&self) -> impl Future<Output = Result<(), LeaveError>> + Send + use<> {
        let replica = Arc::clone(&self.replica);
        let drain = SetDrain { node: self.node, drain: true, until: None, boot: Some(self.boot) };
        async move { commit_drain(&replica, drain.into()).await }
    }

    /// Lets this node answer [`Request::Checkup`] and the requests about its workers. Only the first call has
    /// an effect.
    pub fn answer_other_requests(&self, handler: Handler) {
        self.outer.get_or_init(|| handler);
    }

    #[must_use]
    pub fn board(&self) -> &StatusBoard {
        self.root.board()
    }

    /// Resolves when the root supervisor gives up, with the actor and the reason. The node must then exit.
    pub async fn failed(&self) -> String {
        self.root.failed().await
    }

    /// Stops all actors and waits for them. Containers keep running; the restarted node adopts them.
    pub async fn shutdown(self) {
        self.root.stop();
        self.root.stopped().await;
    }
}

async fn commit_drain(replica: &SharedReplica, drain: Command) -> Result<(), LeaveError> {
    let mut tries = 0;
    loop {
        tries += 1;
        match replica.propose(drain.clone()).await {
            Ok(Reply::Refused(refusal)) => return Err(refusal.into()),
            Ok(_) => return Ok(()),
            // The leader may have just handed over its leadership. A retry finds the new leader, and
            // repeating the command is harmless.
            Err(ProposeError::Unavailable | ProposeError::Unknown) if tries < MAX_LEAVE_TRIES => {
                tokio::time::sleep(LEAVE_RETRY_DELAY).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
}
