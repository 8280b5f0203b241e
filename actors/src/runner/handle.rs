//! The handle that sends requests to this node's runners and lists their attempts.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use attempt::work::{Survivor, Work};
use domain::{AttemptId, DeliveryId, Fence, HeldAttempt, JobState, Timestamp};
use tokio::sync::watch;
use tokio::time::Instant;

use super::context::{ActiveRunner, RunnerContext, current_job_state};
use super::margin::Margin;
use super::messages::SupervisorMessage;
use super::options::Options;
use crate::gateway::{Answer, Outcome, Rejection};
use crate::mailbox::AddressSlot;
use crate::replica::SharedReplica;
use crate::wakeups::ticker;

/// New requests are refused while the runner supervisor's mailbox holds this many messages.
const MAX_WAITING: usize = 1024;

/// The pause between two rounds of killing all attempts. It keeps a cleanup that always fails from using a
/// whole processor.
const KILL_INTERVAL: Duration = Duration::from_millis(50);

/// A snapshot of one runner, for display to operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunnerStatus {
    pub attempt: AttemptId,
    pub since: Timestamp,
    /// Number of messages in the runner's mailbox.
    pub waiting: usize,
}

/// What a heartbeat tells the leader about this node's slots.
pub(super) struct Offer {
    /// The attempts that have a runner on this node.
    pub(super) holdings: Vec<HeldAttempt>,
    pub(super) free_slots: u16,
}

/// Sends requests to this node's runner supervisor. Clones share their state.
#[derive(Clone)]
pub struct Runners {
    pub(super) context: RunnerContext,
    /// Whether the runner supervisor runs, and has adopted what its predecessor left.
    pub(super) ready: watch::Sender<bool>,
    pub(super) runner_count: watch::Sender<usize>,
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
            active_runners: Arc::default(),
            deadline: watch::Sender::new(None),
            safe_job_deadline: watch::Sender::new(None),
            registered: watch::Sender::new(false),
            has_cancelled_for_drain: Arc::default(),
            properties_announced: Arc::default(),
            attempt_ended: Arc::default(),
            supervisor: AddressSlot::default(),
        };
        Self { context, ready: watch::Sender::new(false), runner_count: watch::Sender::new(0) }
    }

    /// Returns the attempts that have a runner here, including finished attempts that are not reported yet.
    #[must_use]
    pub fn holdings(&self) -> Vec<HeldAttempt> {
        self.context.active_runners().iter().map(|(id, runner)| held_attempt(*id, runner)).collect()
    }

    /// Returns the attempts and the number of free slots for a heartbeat.
    ///
    /// The leader places jobs only on a node whose attempts and free slots add up to all its slots. It counts
    /// the slot of an ended attempt as free, although this node may still be cleaning it up. If all slots are
    /// occupied and a cleanup is slow, a new job would be stuck here. So in that case the attempts that are
    /// slow to clean are left out of the list. The sum then falls short, and the leader places nothing here.
    ///
    /// An unfit node also leaves out the attempts that have not started, so that the leader places them elsewhere.
    pub(super) fn offer(&self) -> Offer {
        let slots = usize::from(self.context.options.facts.capacity.slots);
        let node = self.context.options.facts.node;
        let state = self.context.replica.state();
        let is_unfit = !self.context.options.fitness.obstacles().is_empty();

        let runners = self.context.active_runners();
        // A runner that has only its result left to report occupies no slot. It still counts against `free_slots`.
        let are_all_occupied = runners.values().filter(|runner| runner.slot.is_some()).count() >= slots;
        let is_left_out = |id: AttemptId, runner: &ActiveRunner| {
            let is_placed = current_job_state(&state, node, id, runner.fence) == Some(JobState::Placed);
            (are_all_occupied && runner.is_slow_to_clean()) || (is_unfit && is_placed)
        };

        let listed = runners.iter().filter(|(id, runner)| !is_left_out(**id, runner));
        Offer {
            holdings: listed.map(|(id, runner)| held_attempt(*id, runner)).collect(),
            free_slots: slots.saturating_sub(runners.len()) as u16,
        }
    }

    pub(crate) fn work(&self) -> &dyn Work {
        &*self.context.work
    }

    #[must_use]
    pub fn statuses(&self) -> Vec<RunnerStatus> {
        let status = |(attempt, active): (&AttemptId, &ActiveRunner)| RunnerStatus {
            attempt: *attempt,
            since: active.since,
            waiting: active.runner.backlog().count(),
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
    pub async fn start(&self, attempt: AttemptId, fence: Fence) -> Outcome {
        self.send_when_applied(fence, SupervisorMessage::Start(attempt, fence)).await
    }

    /// Asks the runner supervisor to cancel an attempt. Returns once the request is queued.
    ///
    /// # Errors
    /// Fails in the same cases as [`Runners::start`].
    pub async fn cancel(&self, attempt: AttemptId, fence: Fence) -> Outcome {
        self.send_when_applied(fence, SupervisorMessage::Cancel(attempt, fence)).await
    }

    /// Asks the runner supervisor to turn a delivery into runs. Returns once the request is queued.
    ///
    /// # Errors
    /// Fails in the same cases as [`Runners::start`].
    pub async fn expand(&self, delivery: DeliveryId, fence: Fence) -> Outcome {
        self.send_when_applied(fence, SupervisorMessage::Expand(delivery, fence)).await
    }

    /// Sends a message to the runner supervisor once this node has applied the log entry at `fence`. Before
    /// that, the local state lacks the attempt or delivery that the message refers to.
    async fn send_when_applied(&self, fence: Fence, message: SupervisorMessage) -> Outcome {
        if !*self.ready.borrow() {
            return Err(Rejection::Unavailable);
        }

        let mut applied = self.context.replica.applied();
        applied.wait_for(|index| *index >= fence.0).await.map_err(|_| Rejection::Unavailable)?;
        self.send(message)?;
        Ok(Answer::Done)
    }

    pub(super) fn send(&self, message: SupervisorMessage) -> Result<(), Rejection> {
        let supervisor = self.context.supervisor.find().ok_or(Rejection::Unavailable)?;
        if supervisor.backlog().count() >= MAX_WAITING {
            return Err(Rejection::Busy);
        }
        if supervisor.send(message) { Ok(()) } else { Err(Rejection::Unavailable) }
    }

    /// Kills, cancels, pauses or resumes each attempt as the replicated state requires. On a worker, also
    /// starts the attempts that are placed here. Idempotent.
    pub(super) fn sync_with_state(&self) {
        let state = self.context.replica.state();
        let node = self.context.options.facts.node;

        for (attempt, runner) in self.context.active_runners().iter_mut() {
            if current_job_state(&state, node, *attempt, runner.fence).is_none() {
                runner.kill.cancel();
                runner.ended_at.get_or_insert_with(Instant::now);
            }
            if state.must_stop(attempt.job) {
                runner.cancel();
            }
            runner.set_paused(state.paused_runs.contains(&attempt.job.run));
        }

        // The leader sends no requests to workers, so a worker starts its attempts itself.
        if !state.is_worker(node) {
            return;
        }
        for (id, job) in state.held_jobs(node) {
            let attempt = job.attempt_id(id);
            if !self.context.active_runners().contains_key(&attempt) {
                // A start that is refused now is tried again at the next heartbeat.
                drop(self.send(SupervisorMessage::Start(attempt, job.fence)));
            }
        }
    }

    /// Cancels all attempts once this node's drain deadline is over.
    pub(super) fn cancel_if_drained(&self) {
        if !self.context.is_drain_deadline_over() {
            return;
        }

        let mut runners = self.context.active_runners();
        let uncancelled: Vec<_> = runners.values_mut().filter(|runner| !runner.cancelled).collect();
        let attempts = uncancelled.len();
        if attempts == 0 {
            return;
        }

        // `adjust_for_drain` reads this flag when the cancelled attempts end.
        self.context.has_cancelled_for_drain.store(true, Ordering::Relaxed);
        for runner in uncancelled {
            runner.cancel();
        }
        tracing::info!(attempts, "drain deadline reached: cancelling all attempts");
    }

    /// Waits until this node has no runners and no placed jobs. Unless the node is draining, new jobs may
    /// still arrive afterwards.
    pub async fn wait_until_idle(&self) {
        let mut runner_count = self.runner_count.subscribe();
        let mut applied = self.context.replica.applied();
        let node = self.context.options.facts.node;
        loop {
            let has_jobs = self.context.replica.state().held_jobs(node).next().is_some();
            if *runner_count.borrow_and_update() == 0 && !has_jobs {
                return;
            }

            tokio::select! {
                // `self` owns the sender of `runner_count`. The sender of `applied` closes only with the
                // store, and then no more jobs arrive.
                changed = runner_count.changed() => if changed.is_err() { return },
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
        // Also end the lease, so that no further attempt starts.
        self.context.active_runners().values().for_each(|runner| runner.kill.cancel());
        self.context.safe_job_deadline.send_replace(Some(Instant::now()));
        self.context.deadline.send_replace(Some(Instant::now()));

        // A *survivor* is an attempt that still has a container or a directory on this node.
        let mut rounds = ticker(KILL_INTERVAL);
        loop {
            rounds.tick().await;
            let Ok(survivors) = self.context.work.survivors().await else { continue };
            if survivors.is_empty() {
                break;
            }
            for Survivor { attempt, fence, .. } in survivors {
                self.context.work.clean(attempt, fence).await;
            }
        }

        let slots_to_keep = 0;
        self.context.work.tidy(slots_to_keep).await;
    }
}

fn held_attempt(id: AttemptId, runner: &ActiveRunner) -> HeldAttempt {
    HeldAttempt { job: id.job, number: id.number, fence: runner.fence }
}
