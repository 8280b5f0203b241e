//! Starts a node's actors: gateway, queue and runners under one supervisor.
//!
//! All dependencies are passed in through [`ActorDependencies`].

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use domain::{BootId, NodeId, Refusal, Reply};
use futures::future::BoxFuture;
use ractor::ActorRef;
use replication::ClusterStorage;
use state_machine::Command;
use tokio::task::JoinHandle;

use crate::gateway::{self, Gateway, Handler, Outcome, PeerLinks, Request, WorkerHeartbeat};
use crate::health::StatusBoard;
use crate::leader;
use crate::queue::{self, HeartbeatReceiver};
use crate::replica::{ProposeError, SharedReplica};
use crate::runner::{self, Runners, WorkflowSources};
use crate::supervisor::{Child, Message, Policy, Supervisor};
use attempt::work::Work;

/// Maximum number of tries to tell the cluster that this node is leaving.
const MAX_LEAVE_TRIES: u32 = 3;
const LEAVE_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Answers the requests that need more than the actors. Set once the node runs.
type OuterHandler = Arc<OnceLock<Handler>>;

pub struct ActorDependencies {
    pub replica: SharedReplica,
    pub work: Arc<dyn Work>,
    pub sources: WorkflowSources,
    /// Links to other nodes. None for a node that runs alone.
    pub wire: Option<PeerLinks>,
    /// Serves logs and artifacts to other nodes ([`crate::bulk::child`]). None for a node that runs alone.
    pub bulk: Option<Child>,
    pub gateway: gateway::Options,
    pub queue: queue::Options,
    pub runner: runner::Options,
    pub policy: Policy,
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
    root: ActorRef<Message>,
    root_exit: JoinHandle<()>,
    gateway: Gateway,
    runners: Runners,
    heartbeats: HeartbeatReceiver,
    board: StatusBoard,
    outer: OuterHandler,
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handle").field("node", &self.node).finish_non_exhaustive()
    }
}

#[derive(Debug, thiserror::Error)]
#[error("failed to start the actors: {source}")]
pub struct StartError {
    pub source: ractor::SpawnErr,
}

#[derive(Debug, thiserror::Error)]
pub enum LeaveError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

/// Starts the gateway, the job queue, the runners and the replication tasks under one supervisor.
///
/// # Errors
/// [`StartError`] when a child fails to start and its restart cannot be scheduled.
pub async fn start(parts: ActorDependencies) -> Result<Handle, StartError> {
    start_tree(parts, None).await
}

/// Starts only the runners. `peer` answers their heartbeats.
///
/// # Errors
/// Fails like [`start`].
pub async fn start_worker(parts: ActorDependencies, peer: Handler) -> Result<Handle, StartError> {
    start_tree(parts, Some(peer)).await
}

async fn start_tree(parts: ActorDependencies, peer: Option<Handler>) -> Result<Handle, StartError> {
    let ActorDependencies { replica, work, sources, wire, bulk, gateway, queue, runner, policy } = parts;
    let node = runner.facts.node;
    let boot = runner.facts.boot;
    let handle_replica = Arc::clone(&replica);
    let storage = runner.storage.clone();
    let blobs = storage.parts().blobs.clone();
    // Remove leftover temporary files before any actor starts to write blobs.
    let removed = tokio::task::spawn_blocking(move || blobs.remove_temporaries()).await;
    if !matches!(removed, Ok(Ok(()))) {
        tracing::warn!(?removed, "failed to remove half-written blobs");
    }
    let heartbeats = HeartbeatReceiver::default();
    let runners = Runners::new(Arc::clone(&replica), work, runner);
    let outer = OuterHandler::default();
    let is_worker = peer.is_some();
    let handler = peer.unwrap_or_else(|| {
        handler(Arc::clone(&replica), heartbeats.clone(), runners.clone(), Arc::clone(&outer))
    });
    let (gateway, sessions) = Gateway::new(gateway, Arc::clone(&replica), handler, wire);
    let mut children: Vec<Child> = sessions.into_iter().chain(bulk).collect();
    if !is_worker {
        children.extend(replication_tasks(storage.clone()));
        children.push(leader::child(
            replica,
            storage,
            gateway.clone(),
            heartbeats.clone(),
            queue,
            policy.clone(),
        ));
    }
    let runner_arguments = (runners.clone(), gateway.clone(), sources);
    children.push(Child::supervisor("runner supervisor", policy.clone(), move || {
        let (runners, gateway, sources) = &runner_arguments;
        runner::children(runners, gateway, sources)
    }));
    let board = policy.board.clone();
    let (root, root_exit) =
        Supervisor::start(policy, children).await.map_err(|source| StartError { source })?;
    Ok(Handle {
        node,
        boot,
        replica: handle_replica,
        root,
        root_exit,
        gateway,
        runners,
        heartbeats,
        board,
        outer,
    })
}

/// Builds the background tasks that maintain the replicas of blobs and of growing logs.
fn replication_tasks(storage: ClusterStorage) -> [Child; 2] {
    let keeper = |name, keep: fn(&ClusterStorage) -> BoxFuture<'_, Infallible>| {
        let storage = storage.clone();
        Child::task(name, move |stop| {
            let storage = storage.clone();
            Box::pin(async move {
                stop.run_until_cancelled(keep(&storage)).await;
                Ok(())
            })
        })
    };
    [
        keeper("blob keeper", |storage| {
            Box::pin(async {
                tokio::select! {
                    never = Box::pin(storage.maintain_blobs()) => never,
                    never = provenance::index::maintain(storage) => never,
                }
            })
        }),
        keeper("log keeper", |storage| Box::pin(storage.maintain_logs())),
    ]
}

fn handler(
    replica: SharedReplica,
    heartbeats: HeartbeatReceiver,
    runners: Runners,
    outer: OuterHandler,
) -> Handler {
    Arc::new(move |request| -> BoxFuture<'static, Outcome> {
        let replica = Arc::clone(&replica);
        let heartbeats = heartbeats.clone();
        let runners = runners.clone();
        let outer = Arc::clone(&outer);
        Box::pin(async move {
            match request {
                // The gateway handles introductions itself.
                Request::Ping | Request::Introduce { .. } => Ok(gateway::Answer::Done),
                Request::StartAttempt { attempt, fence } => runners.start(attempt, fence).await,
                Request::CancelAttempt { attempt, fence } => runners.cancel(attempt, fence).await,
                Request::StartExpansion { delivery, fence } => runners.expand(delivery, fence).await,
                Request::WriteToShell { id, input } => {
                    Ok(gateway::Answer::ShellInput(runners.work().write_to_shell(id, input)))
                }
                Request::Absences => heartbeats.absences(&replica),
                Request::Checkup | Request::WriteToWorkerShell { .. } | Request::PingWorker { .. } => {
                    outer.get().ok_or(gateway::Rejection::Unavailable)?(request).await
                }
                Request::WorkerHeartbeats(all) => {
                    let renew = |(node, WorkerHeartbeat { boot, holdings, slots })| match replica
                        .state()
                        .is_worker(node)
                    {
                        true => heartbeats.heartbeat(&replica, node, boot, holdings, slots),
                        false => Err(gateway::Rejection::NotRegistered),
                    };
                    Ok(gateway::Answer::WorkerLeases(all.into_iter().map(renew).collect()))
                }
                Request::Heartbeat { node, boot, holdings, slots } => {
                    heartbeats.heartbeat(&replica, node, boot, holdings, slots).map(gateway::Answer::Lease)
                }
            }
        })
    })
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
        let life = Some(self.boot);
        async move {
            // Use the cluster's time, so that every node that applies this sees the deadline as already past.
            let until = requeue.then(|| replica.state().now);
            let drain = Command::from(state_machine::SetDrain { node, drain: true, until, boot: life });
            for left in (0..MAX_LEAVE_TRIES).rev() {
                match replica.propose(drain.clone()).await {
                    Ok(Reply::Refused(refusal)) => return Err(refusal.into()),
                    Ok(_) => break,
                    // The leader may have just handed over its leadership. A retry finds the new leader, and
                    // repeating the command is harmless.
                    Err(ProposeError::Unavailable | ProposeError::Unknown) if left > 0 => {
                        tokio::time::sleep(LEAVE_RETRY_DELAY).await;
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            runners.wait_until_idle().await;
            Ok(())
        }
    }

    /// Lets this node answer [`Request::Checkup`] and the requests about its workers. Only the first call has an effect.
    pub fn answer_other_requests(&self, handler: Handler) {
        self.outer.get_or_init(|| handler);
    }

    #[must_use]
    pub fn board(&self) -> &StatusBoard {
        &self.board
    }

    /// Resolves when the root supervisor gives up, with the actor and the reason. The node must then exit.
    pub async fn failed(&mut self) -> String {
        // A join error also means that the supervisor has ended: it panicked or was cancelled.
        let root_exit = (&mut self.root_exit).await;
        self.board.fatal_failure().unwrap_or_else(|| format!("the root supervisor ended ({root_exit:?})"))
    }

    /// Stops all actors and waits for them. Containers keep running; the restarted node adopts them.
    pub async fn shutdown(mut self) {
        // An error only means that the supervisor had already stopped.
        drop(self.root.stop_and_wait(None, None).await);
        if !self.root_exit.is_finished() {
            drop((&mut self.root_exit).await);
        }
    }
}
