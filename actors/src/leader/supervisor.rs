//! The actor that follows the leadership, and starts and stops the leader's children. Operators know it as
//! `queue`.
//!
//! When this node is elected, the actor waits for a quorum's confirmation. It then starts a [`Supervisor`]
//! with the [`children`]. Any change of the leadership stops them, so each term begins with new children and
//! new leases.

use std::sync::Arc;
use std::time::Duration;

use common::tasks::TaskBoard;
use faults::Point;
use forge_sync::Connector;
use planner::LeaseTable;
use ractor::{Actor, ActorProcessingErr, ActorRef, SupervisionEvent};
use replication::ClusterStorage;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::context::LeaderContext;
use super::options::Options;
use crate::forges::{connection_watchers, missed_webhooks, outbox, polling};
use crate::gateway::Gateway;
use crate::mailbox::{Address, Backlog, Mail, Tasks};
use crate::pulse::rest_until;
use crate::queue::granted_leases::Leases;
use crate::queue::scheduler::Scheduler;
use crate::queue::{HeartbeatReceiver, decider, dispatcher, expansions, leases, timer};
use crate::replica::{Leadership, SharedReplica, until_release_is_supported};
use crate::supervisor::{self, Child, Failure, Policy, Supervisor};
use crate::upkeep::{pools, resealing, retention, statements};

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
    /// None unless this node is the confirmed leader.
    running: Option<RunningTerm>,
}

/// The leases and the supervisor of the leader's children for the current term.
struct RunningTerm {
    heartbeats: HeartbeatReceiver,
    leases: Arc<Leases>,
    supervisor: ActorRef<supervisor::Message>,
    board: TaskBoard,
}

/// Stops accepting heartbeats, even after a panic, so that a former leader grants no leases.
impl Drop for RunningTerm {
    fn drop(&mut self) {
        self.heartbeats.close(&self.leases);
        self.board.forget_leader_tasks();
    }
}

/// Builds the supervised actor that runs the leader's children while this node is the leader.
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
        let mut state = State { arguments, tasks, leadership, running: None };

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
                state.stop_term(&myself).await;
                state.leadership = leadership;
            }
            Message::Confirmed(began) => state.start_term(&myself, began).await?,
        }

        state.watch_leadership();
        Ok(())
    }

    /// Escalates a failure of the term's supervisor, which has already tried restarting its children.
    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<Self::Msg>,
        event: SupervisionEvent,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        let (SupervisionEvent::ActorFailed(ended, _) | SupervisionEvent::ActorTerminated(ended, ..)) = event
        else {
            return Ok(());
        };
        let is_current =
            state.running.as_ref().is_some_and(|term| term.supervisor.get_id() == ended.get_id());
        if !is_current {
            return Ok(());
        }

        let failure = state.arguments.policy.board.fatal_failure();
        let why = failure.unwrap_or_else(|| "the supervisor of the queue ended".to_owned());
        Err(Failure::Escalated { why }.into())
    }

    async fn post_stop(
        &self,
        myself: ActorRef<Self::Msg>,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        state.tasks.cancel().await;
        state.stop_term(&myself).await;
        Ok(())
    }
}

impl State {
    /// Spawns a task that reports the next change of the leadership. If this node is elected but not yet
    /// confirmed, the task also asks a quorum to confirm it, and reports whichever comes first.
    ///
    /// The task ends with its message, and the handler spawns the next one. So exactly one runs at a time.
    fn watch_leadership(&mut self) {
        let replica = Arc::clone(&self.arguments.replica);
        let known = self.leadership.clone();
        let is_running = self.running.is_some();
        let needs_confirmation = known.is_me && !is_running;
        let interval = self.arguments.options.reconcile;

        self.tasks.spawn(async move {
            let mut leadership = replica.leadership();
            // The term matters only while this node leads.
            let has_changed =
                |new: &Leadership| new.is_me != known.is_me || (known.is_me && new.term != known.term);
            tokio::select! {
                never = faults::poll_faults_at(Point::Queue), if is_running => match never {},
                changed = leadership.wait_for(has_changed) => Ok(Message::Leadership(changed?.clone())),
                began = confirm(&replica, interval), if needs_confirmation => Ok(Message::Confirmed(began)),
            }
        });
    }

    async fn start_term(
        &mut self,
        myself: &ActorRef<Mail<Message>>,
        confirmed: Instant,
    ) -> Result<(), ActorProcessingErr> {
        let term = self.leadership.term;
        let leader = self.arguments.context_for_term(term, confirmed);

        let actor = Supervisor::new(self.arguments.policy.below("queue"));
        let (supervisor, _) = Actor::spawn_linked(None, actor, children(&leader), myself.get_cell()).await?;

        // From now on, the heartbeats of nodes renew this term's leases.
        self.arguments.heartbeats.open(&leader.leases);
        self.running = Some(RunningTerm {
            heartbeats: self.arguments.heartbeats.clone(),
            board: leader.tasks().clone(),
            leases: leader.leases,
            supervisor,
        });
        tracing::info!(term, "this node leads; queue started");
        Ok(())
    }

    async fn stop_term(&mut self, myself: &ActorRef<Mail<Message>>) {
        let Some(running) = self.running.take() else { return };
        running.heartbeats.close(&running.leases);

        // Unlink first, so that the end of the supervisor is not reported as a failure.
        running.supervisor.get_cell().unlink(myself.get_cell());
        // An error only means that the supervisor had already stopped.
        drop(running.supervisor.stop_and_wait(None, None).await);
        tracing::info!(term = self.leadership.term, "queue stopped");
    }
}

impl Arguments {
    fn context_for_term(&self, term: u64, confirmed: Instant) -> LeaderContext {
        let table = LeaseTable::new(self.options.lease).with_safe_job_time(self.options.safe_job_time);
        let connector = Connector::new(
            Arc::clone(&self.replica),
            self.options.outbox.clone(),
            self.options.github_app.clone(),
            self.storage.parts().tasks.clone(),
        );

        LeaderContext {
            replica: Arc::clone(&self.replica),
            storage: self.storage.clone(),
            gateway: self.gateway.clone(),
            options: self.options.clone(),
            leases: Arc::new(Leases::new(term, table, confirmed)),
            connector,
        }
    }
}

/// Waits until a quorum confirms that this node is the leader, and returns when the successful check began.
/// Before that, the local state may lack committed entries and a later leader may exist, so this node must
/// not grant leases, cancel attempts or revoke placements.
async fn confirm(replica: &SharedReplica, interval: Duration) -> Instant {
    loop {
        let began = Instant::now();
        match replica.confirm().await {
            Ok(()) => return began,
            Err(error) => tracing::debug!(%error, "failed to confirm leadership; trying again"),
        }
        tokio::time::sleep(interval).await;
    }
}

/// Lists the leader's children in the order in which they start. Their names appear in metrics.
fn children(leader: &LeaderContext) -> Vec<Child> {
    // The children of the queue wake at each reconciliation, and wait only for proposals.
    let longest_wait = leader.options.reconcile + leader.options.propose_timeout;
    let leases = upgrade_task(leader, "leases", leases::run).with_timer(longest_wait);
    // A *drill* restores a backup in order to test it, while the real cluster lives on. Such a cluster must
    // show its backup unchanged, and every child but `leases` starts, sends or deletes something.
    if leader.replica.state().is_drill() {
        return vec![leases];
    }

    let scheduler_context = leader.clone();
    vec![
        // The queue.
        leases,
        task(leader, "dispatcher", dispatcher::run).with_timer(longest_wait),
        Child::with_mailbox("scheduler", move |backlog| (Scheduler, (scheduler_context.clone(), backlog)))
            .with_timer(longest_wait),
        task(leader, "expansions", expansions::run).with_timer(longest_wait),
        task(leader, "decider", decider::run).with_timer(longest_wait),
        task(leader, "timer", timer::run).with_timer(longest_wait + timer::MAX_SLEEP),
        // Forges.
        task(leader, "outbox", outbox::send_statuses),
        task(leader, "deployments", outbox::send_deployments),
        task(leader, "notifier", outbox::send_notifications),
        task(leader, "missed", missed_webhooks::run),
        task(leader, "connections", connection_watchers::run),
        task(leader, "polling", polling::run),
        // Upkeep.
        task(leader, "retention", retention::run),
        task(leader, "resealing", resealing::run),
        task(leader, "statements", statements::run),
        upgrade_task(leader, "pools", pools::run),
    ]
}

/// Builds a child that calls `run` on each of its starts, once the cluster has a supported release.
fn task<F>(
    leader: &LeaderContext,
    name: &'static str,
    run: fn(LeaderContext, CancellationToken) -> F,
) -> Child
where
    F: Future<Output = Result<(), ActorProcessingErr>> + Send + 'static,
{
    let leader = leader.clone();
    Child::task(name, move |stop| {
        let leader = leader.clone();
        Box::pin(async move {
            match stop.run_until_cancelled(rest_until(until_release_is_supported(&*leader.replica))).await {
                Some(()) => run(leader, stop).await,
                None => Ok(()),
            }
        })
    })
}

/// Like [`task`], but does not wait for the release. The agreement needs these children, because they let go of
/// nodes that are gone.
fn upgrade_task<F>(
    leader: &LeaderContext,
    name: &'static str,
    run: fn(LeaderContext, CancellationToken) -> F,
) -> Child
where
    F: Future<Output = Result<(), ActorProcessingErr>> + Send + 'static,
{
    let leader = leader.clone();
    Child::task(name, move |stop| Box::pin(run(leader.clone(), stop)))
}
