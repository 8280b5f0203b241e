//! The handle that sends requests to this node's runners and lists their attempts.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use attempt::work::{Survivor, Work};
use domain::{AttemptId, DeliveryId, Fence, HeldAttempt, Timestamp};
use tokio::sync::watch;
use tokio::time::Instant;

use super::context::{ActiveRunner, RunnerContext, current_job_state};
use super::margin::Margin;
use super::messages::SupervisorMessage;
use super::options::Options;
use crate::gateway::{Answer, Outcome as Reply, Rejection};
use crate::mailbox::AddressSlot;
use crate::replica::SharedReplica;

/// New requests are refused while the runner supervisor's mailbox holds this many messages.
const MAX_WAITING: usize = 1024;

/// Delay before retrying when the executor fails to list the remaining attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A snapshot of one runner, for display to operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunnerStatus {
    pub attempt: AttemptId,
    pub since: Timestamp,
    /// Number of messages in the runner's mailbox.
    pub waiting: usize,
}

/// Sends orders to this node's runner supervisor. Clones share their state.
#[derive(Clone)]
pub struct Runners {
    pub(super) context: RunnerContext,
    pub(super) ready: watch::Sender<bool>,
    pub(super) busy: watch::Sender<usize>,
}

impl std::fmt::Debug for Runners {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Runners").field("holds", &self.holdings()).finish_non_exhaustive()
    }
}

impl Runners {
    #[must_use]
    pub fn new(replica: SharedReplica, work: Arc<dyn Work>, options: Options) -> Self {
        let context = RunnerContext {
            replica,
            work,
            margin: Margin::new(options.margin),
            options: Arc::new(options),
            held: Arc::default(),
            deadline: watch::channel(None).0,
            safe_job_deadline: watch::channel(None).0,
            registered: watch::channel(false).0,
            drained: Arc::default(),
            traits_announced: Arc::default(),
            attempt_ended: Arc::default(),
            supervisor: AddressSlot::default(),
        };
        Self { context, ready: watch::channel(false).0, busy: watch::channel(0).0 }
    }

    /// Returns the attempts that have a runner here, including finished attempts that are not reported yet.
    #[must_use]
    pub fn holdings(&self) -> Vec<HeldAttempt> {
        let held = self.context.active_runners();
        held.iter().map(|(id, h)| HeldAttempt { job: id.job, number: id.number, fence: h.fence }).collect()
    }

    /// Returns the attempts and the number of free slots for a heartbeat.
    ///
    /// The leader places jobs on a node for which the two add up to all slots. So while no slot is free, attempts
    /// that are slow to clean are left out: a job that was placed on their slots could not start.
    pub(super) fn offer(&self) -> (Vec<HeldAttempt>, u16) {
        let slots = usize::from(self.context.options.facts.capacity.slots);
        let held = self.context.active_runners();
        let has_free_slot = held.values().filter(|one| one.slot.is_some()).count() < slots;
        let named = held.iter().filter(|(_, one)| has_free_slot || !one.is_slow_to_clean());
        let holdings =
            named.map(|(id, one)| HeldAttempt { job: id.job, number: id.number, fence: one.fence });
        (holdings.collect(), slots.saturating_sub(held.len()) as u16)
    }

    pub(crate) fn work(&self) -> &dyn Work {
        &*self.context.work
    }

    #[must_use]
    pub fn statuses(&self) -> Vec<RunnerStatus> {
        let status = |(attempt, held): (&AttemptId, &ActiveRunner)| RunnerStatus {
            attempt: *attempt,
            since: held.since,
            waiting: held.runner.backlog().count(),
        };
        let mut all: Vec<_> = self.context.active_runners().iter().map(status).collect();
        all.sort_by_key(|runner| runner.attempt);
        all
    }

    /// Asks the runner supervisor to start an attempt. Returns once the request is queued, not when the
    /// attempt starts.
    ///
    /// # Errors
    /// [`Rejection::Unavailable`] while this node starts, [`Rejection::Busy`] if too many requests are
    /// queued.
    pub async fn start(&self, attempt: AttemptId, fence: Fence) -> Reply {
        self.order(fence, SupervisorMessage::Start(attempt, fence)).await
    }

    /// Asks the runner supervisor to cancel an attempt. Returns once the request is queued.
    ///
    /// # Errors
    /// Fails in the same cases as [`Runners::start`].
    pub async fn cancel(&self, attempt: AttemptId, fence: Fence) -> Reply {
        self.order(fence, SupervisorMessage::Cancel(attempt, fence)).await
    }

    /// Asks the runner supervisor to turn a delivery into runs. Returns once the request is queued.
    ///
    /// # Errors
    /// Fails in the same cases as [`Runners::start`].
    pub async fn expand(&self, delivery: DeliveryId, fence: Fence) -> Reply {
        self.order(fence, SupervisorMessage::Expand(delivery, fence)).await
    }

    /// Sends a message to the runner supervisor once this node has applied the log entry at `fence`. Before
    /// that, the local state lacks the attempt or delivery that the message refers to.
    async fn order(&self, fence: Fence, order: SupervisorMessage) -> Reply {
        if !*self.ready.borrow() {
            return Err(Rejection::Unavailable);
        }
        let mut applied = self.context.replica.applied();
        applied.wait_for(|index| *index >= fence.0).await.map_err(|_| Rejection::Unavailable)?;
        self.send(order)?;
        Ok(Answer::Done)
    }

    pub(super) fn send(&self, order: SupervisorMessage) -> Result<(), Rejection> {
        let supervisor = self.context.supervisor.find().ok_or(Rejection::Unavailable)?;
        if supervisor.backlog().count() >= MAX_WAITING {
            return Err(Rejection::Busy);
        }
        supervisor.send(order).then_some(()).ok_or(Rejection::Unavailable)
    }

    /// Kills, cancels, pauses or resumes each attempt as the replicated state requires. Idempotent.
    pub(super) fn sync_with_state(&self) {
        let state = self.context.replica.state();
        let node = self.context.options.facts.node;
        for (attempt, held) in self.context.active_runners().iter_mut() {
            if current_job_state(&state, node, *attempt, held.fence).is_none() {
                held.kill.cancel();
                held.ended_at.get_or_insert_with(Instant::now);
            }
            if state.must_stop(attempt.job) {
                held.cancel();
            }
            held.pause(state.paused_runs.contains(&attempt.job.run));
        }
        // The leader sends no orders to workers. A start that is refused now is tried again at the next heartbeat.
        for (id, job) in state.held_jobs(node).take_while(|_| state.is_worker(node)) {
            if !self.context.active_runners().contains_key(&job.attempt_id(id)) {
                drop(self.send(SupervisorMessage::Start(job.attempt_id(id), job.fence)));
            }
        }
    }

    /// Cancels all attempts once this node's drain deadline is over.
    pub(super) fn cancel_if_drained(&self) {
        if !self.context.is_drained() {
            return;
        }
        let mut held = self.context.active_runners();
        let mut running = held.values_mut().filter(|held| !held.cancelled).peekable();
        if running.peek().is_some() {
            // `adjust_for_drain` reads this flag when the cancelled attempts end.
            self.context.drained.store(true, Ordering::Relaxed);
        }
        let ended = running.map(ActiveRunner::cancel).count();
        if ended > 0 {
            tracing::info!(attempts = ended, "drain deadline reached: cancelling all attempts");
        }
    }

    /// Waits until this node has no runners and no placed jobs. Unless the node is draining, new jobs may
    /// still arrive afterwards.
    pub async fn wait_until_idle(&self) {
        let mut busy = self.busy.subscribe();
        let mut applied = self.context.replica.applied();
        let node = self.context.options.facts.node;
        loop {
            let given = self.context.replica.state().held_jobs(node).next().is_some();
            if *busy.borrow_and_update() == 0 && !given {
                return;
            }
            tokio::select! {
                // `self` owns the sender of `busy`. The sender of `applied` closes only with the store, and
                // then no more jobs arrive.
                changed = busy.changed() => if changed.is_err() { return },
                changed = applied.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Forgets all runners. Called when the runner supervisor stops, and again when it starts, in case it
    /// crashed.
    pub(super) fn forget_runners(&self) {
        self.ready.send_replace(false);
        self.context.active_runners().clear();
    }

    /// Kills all attempts and removes all slot networks, after this node has been removed from the cluster.
    /// Returns when the cleanup is complete. The attempts' results are not reported.
    pub async fn kill_all_attempts(&self) {
        self.context.safe_job_deadline.send_replace(Some(Instant::now()));
        self.context.deadline.send_replace(Some(Instant::now()));
        // The pause between rounds keeps a cleanup that always fails from using a whole processor.
        let mut rounds = tokio::time::interval(POLL_INTERVAL);
        rounds.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            rounds.tick().await;
            match self.context.work.survivors().await {
                Ok(survivors) if survivors.is_empty() => break,
                Ok(survivors) => {
                    for Survivor { attempt, fence, .. } in survivors {
                        self.context.work.clean(attempt, fence).await;
                    }
                }
                Err(_) => {}
            }
        }
        self.context.work.tidy(0).await;
    }
}
