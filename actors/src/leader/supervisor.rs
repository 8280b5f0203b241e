//! Starts the job queue when this node becomes leader, and stops it when the node no longer leads.

use std::sync::Arc;

use common::tasks::TaskBoard;
use forge_sync::Connector;
use futures::future::BoxFuture;
use planner::LeaseTable;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SupervisionEvent};
use replication::ClusterStorage;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::context::LeaderContext;
use super::options::Options;
use crate::forges::{connection_watchers, missed_webhooks, outbox, polling};
use crate::gateway::Gateway;
use crate::mailbox::{Address, Backlog, Mail, Tasks};
use crate::queue::leases::Leases;
use crate::queue::scheduler::Scheduler;
use crate::queue::{HeartbeatReceiver, decider, dispatcher, expansions, leases, timer};
use crate::replica::{Leadership, SharedReplica};
use crate::supervisor::{self, Child, Failure, Policy, Supervisor};
use crate::upkeep::{pools, resealing, retention, statements};
use faults::Point;

pub(super) struct QueueSupervisor;

pub(super) enum Message {
    /// The leader or its term has changed, or there is no leader.
    Leadership(Leadership),
    /// A quorum confirmed that this node is the leader. Holds the time at which the check began.
    Confirmed(Instant),
}

#[derive(Clone)]
pub(super) struct Arguments {
    replica: SharedReplica,
    storage: ClusterStorage,
    gateway: Gateway,
    heartbeats: HeartbeatReceiver,
    options: Options,
    policy: Policy,
}

pub(super) struct State {
    arguments: Arguments,
    tasks: Tasks<Message>,
    leadership: Leadership,
    queue: Option<RunningQueue>,
}

/// The leases and the supervisor of the job queue for the current term.
struct RunningQueue {
    heartbeats: HeartbeatReceiver,
    leases: Arc<Leases>,
    supervisor: ActorRef<supervisor::Message>,
    board: TaskBoard,
}

/// Stops accepting heartbeats, even after a panic, so that a stopped queue grants no leases.
impl Drop for RunningQueue {
    fn drop(&mut self) {
        self.heartbeats.close(&self.leases);
        self.board.forget_leader_tasks();
    }
}

/// Builds the supervised actor that runs the job queue while this node is the leader.
#[must_use]
pub(crate) fn child(
    replica: SharedReplica,
    storage: ClusterStorage,
    gateway: Gateway,
    heartbeats: HeartbeatReceiver,
    options: Options,
    policy: Policy,
) -> Child {
    let arguments = Arguments { replica, storage, gateway, heartbeats, options, policy };
    Child::with_mailbox("queue", move |backlog| (QueueSupervisor, (arguments.clone(), backlog)))
}

impl Actor for QueueSupervisor {
    type Msg = Mail<Message>;
    type State = State;
    type Arguments = (Arguments, Backlog);

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        (arguments, backlog): Self::Arguments,
    ) -> Result<State, ActorProcessingErr> {
        let leadership = arguments.replica.leadership().borrow().clone();
        let tasks = Tasks::new("queue", Address::new(myself, backlog));
        let mut state = State { arguments, tasks, leadership, queue: None };
        state.watch_leadership();
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<Self::Msg>,
        mail: Self::Msg,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        match mail.open() {
            Message::Leadership(leadership) => {
                state.stop_queue(&myself).await;
                state.leadership = leadership;
            }
            Message::Confirmed(began) => state.start_queue(&myself, began).await?,
        }
        state.watch_leadership();
        Ok(())
    }

    /// Escalates a failure of the queue's supervisor, which has already tried restarting its children.
    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<Self::Msg>,
        event: SupervisionEvent,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        let is_queue = |cell: &ActorCell| {
            state.queue.as_ref().is_some_and(|queue| queue.supervisor.get_id() == cell.get_id())
        };
        match event {
            SupervisionEvent::ActorFailed(cell, _) | SupervisionEvent::ActorTerminated(cell, ..)
                if is_queue(&cell) =>
            {
                let last = state.arguments.policy.board.fatal_failure();
                let why = last.unwrap_or_else(|| "the supervisor of the queue ended".to_owned());
                Err(Failure::Escalated { why }.into())
            }
            _ => Ok(()),
        }
    }

    async fn post_stop(
        &self,
        myself: ActorRef<Self::Msg>,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        state.tasks.cancel().await;
        state.stop_queue(&myself).await;
        Ok(())
    }
}

impl State {
    /// Spawns a task that reports the next leadership change, or a quorum's confirmation if the queue has not
    /// started yet. Each message spawns the next such task, so exactly one runs at a time.
    fn watch_leadership(&mut self) {
        let replica = Arc::clone(&self.arguments.replica);
        let now = self.leadership.clone();
        let is_open = self.queue.is_some();
        let pause = self.arguments.options.reconcile;
        self.tasks.spawn(async move {
            let mut leadership = replica.leadership();
            let is_same =
                |other: &Leadership| other.is_me == now.is_me && (!now.is_me || other.term == now.term);
            tokio::select! {
                never = faults::poll_faults_at(Point::Queue), if is_open => match never {},
                changed = leadership.wait_for(|other| !is_same(other)) => {
                    Ok(Message::Leadership(changed?.clone()))
                }
                began = confirm(&replica, pause), if now.is_me && !is_open => Ok(Message::Confirmed(began)),
            }
        });
    }

    async fn start_queue(
        &mut self,
        myself: &ActorRef<Mail<Message>>,
        confirmed: Instant,
    ) -> Result<(), ActorProcessingErr> {
        let term = self.leadership.term;
        let arguments = &self.arguments;
        let table =
            LeaseTable::new(arguments.options.lease).with_safe_job_time(arguments.options.safe_job_time);
        let queue = LeaderContext {
            replica: Arc::clone(&arguments.replica),
            storage: arguments.storage.clone(),
            gateway: arguments.gateway.clone(),
            options: arguments.options.clone(),
            leases: Arc::new(Leases::new(term, table, confirmed)),
            connector: Connector::new(
                Arc::clone(&arguments.replica),
                arguments.options.outbox.clone(),
                arguments.options.github_app.clone(),
                arguments.storage.parts().tasks.clone(),
            ),
        };
        let supervisor = Supervisor::new(arguments.policy.clone());
        let (supervisor, _) =
            Actor::spawn_linked(None, supervisor, children(&queue), myself.get_cell()).await?;
        arguments.heartbeats.open(&queue.leases);
        self.queue = Some(RunningQueue {
            heartbeats: arguments.heartbeats.clone(),
            board: queue.tasks().clone(),
            leases: queue.leases,
            supervisor,
        });
        tracing::info!(term, "this node leads; queue started");
        Ok(())
    }

    async fn stop_queue(&mut self, myself: &ActorRef<Mail<Message>>) {
        let Some(queue) = self.queue.take() else { return };
        queue.heartbeats.close(&queue.leases);
        queue.supervisor.get_cell().unlink(myself.get_cell());
        // An error only means that the supervisor had already stopped.
        drop(queue.supervisor.stop_and_wait(None, None).await);
        tracing::info!(term = self.leadership.term, "queue stopped");
    }
}

/// Waits until a quorum confirms that this node is the leader, and returns when the successful check began.
/// Before that, the local state may lack committed entries and a later leader may exist, so this node must
/// not grant leases, cancel attempts or revoke placements.
async fn confirm(replica: &SharedReplica, pause: std::time::Duration) -> Instant {
    loop {
        let began = Instant::now();
        match replica.confirm().await {
            Ok(()) => return began,
            Err(error) => tracing::debug!(%error, "failed to confirm leadership; trying again"),
        }
        tokio::time::sleep(pause).await;
    }
}

type Work = BoxFuture<'static, Result<(), ActorProcessingErr>>;

fn children(queue: &LeaderContext) -> Vec<Child> {
    let task = |name, run: fn(LeaderContext, CancellationToken) -> Work| {
        let queue = queue.clone();
        Child::task(name, move |stop| run(queue.clone(), stop))
    };
    let scheduler_context = queue.clone();
    let leases = task("leases", |queue, stop| Box::pin(leases::run(queue, stop)));
    // A drill shows the backup as it is. Every other child starts, sends or deletes something.
    if queue.replica.state().is_drill() {
        return vec![leases];
    }
    vec![
        leases,
        task("dispatcher", |queue, stop| Box::pin(dispatcher::run(queue, stop))),
        Child::with_mailbox("scheduler", move |backlog| (Scheduler, (scheduler_context.clone(), backlog))),
        task("expansions", |queue, stop| Box::pin(expansions::run(queue, stop))),
        task("decider", |queue, stop| Box::pin(decider::run(queue, stop))),
        task("timer", |queue, stop| Box::pin(timer::run(queue, stop))),
        task("outbox", |queue, stop| Box::pin(outbox::send_statuses(queue, stop))),
        task("deployments", |queue, stop| Box::pin(outbox::send_deployments(queue, stop))),
        task("notifier", |queue, stop| Box::pin(outbox::send_notifications(queue, stop))),
        task("missed", |queue, stop| Box::pin(missed_webhooks::run(queue, stop))),
        task("connections", |queue, stop| Box::pin(connection_watchers::run(queue, stop))),
        task("polling", |queue, stop| Box::pin(polling::run(queue, stop))),
        task("retention", |queue, stop| Box::pin(retention::run(queue, stop))),
        task("resealing", |queue, stop| Box::pin(resealing::run(queue, stop))),
        task("statements", |queue, stop| Box::pin(statements::run(queue, stop))),
        task("pools", |queue, stop| Box::pin(pools::run(queue, stop))),
    ]
}
