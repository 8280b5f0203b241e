//! The actor that gives each attempt on this node a slot and a [`Runner`]. Operators know it as `runners`.
//!
//! After each start, it first recovers: it reports stored results, adopts the attempts that still run, and
//! cleans up the others. Only then does it take requests. It also kills the attempts that end with the node's
//! lease, and runs expansions.
//!
//! A *slot* is room for one attempt. A *survivor* is an attempt that has left a container or a directory on
//! this node. To *adopt* it is to give it a new runner, which carries on with it.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use attempt::report;
use attempt::work::{AttemptResult, Survivor};
use common::tasks::Task;
use domain::{AttemptId, DeliveryId, Fence, JobState, Outcome};
use expansion::delivery::WorkflowSources;
use faults::Point;
use metrics::{counter, gauge};
use ractor::{Actor, ActorId, ActorProcessingErr, ActorRef, SupervisionEvent};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::attempt_runner::{self, Duty, Runner};
use super::context::{ActiveRunner, RunnerContext, current_job_state};
use super::execution;
use super::handle::Runners;
use super::messages::{Leftovers, StoredResult, SupervisorMessage};
use crate::mailbox::{Address, Backlog, Mail, Tasks};
use crate::metrics::{SELF_FENCED, SLOTS};
use crate::replica::until_release_is_supported;

/// Limits a node's unfinished cleanups, for each of its slots. Below the limit, a stopped attempt gives up
/// its slot before its cleanup. At the limit it keeps the slot, so that a node whose container engine hangs
/// soon takes no more jobs.
const MAX_CLEANUPS_PER_SLOT: usize = 4;

/// Starts one [`Runner`] for each attempt of this node.
pub(super) struct RunnerSupervisor;

pub(super) struct Arguments {
    pub runners: Runners,
    pub sources: WorkflowSources,
    pub backlog: Backlog,
}

pub(super) struct State {
    runners: Runners,
    sources: WorkflowSources,
    tasks: Tasks<SupervisorMessage>,
    /// The attempt of each runner.
    attempts: HashMap<ActorId, AttemptId>,
    /// The deliveries that this node is expanding.
    expanding: BTreeSet<DeliveryId>,
    /// Attempts that wait for a slot that is still being cleaned up.
    waiting: BTreeMap<AttemptId, Fence>,
    /// Whether the attempts left by an earlier supervisor have been adopted or handed to cleanup.
    is_recovered: bool,
}

impl Actor for RunnerSupervisor {
    type Msg = Mail<SupervisorMessage>;
    type State = State;
    type Arguments = Arguments;

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        Arguments { runners, sources, backlog }: Arguments,
    ) -> Result<State, ActorProcessingErr> {
        runners.forget_runners();
        let address = Address::new(myself, backlog);
        runners.context.supervisor.register(address.clone());

        let mut state = State {
            tasks: Tasks::new("runners", address),
            attempts: HashMap::new(),
            expanding: BTreeSet::new(),
            waiting: BTreeMap::new(),
            is_recovered: false,
            runners,
            sources,
        };

        state.tasks.spawn(recover(state.runners.context.clone()));
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<Self::Msg>,
        mail: Self::Msg,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        let message = mail.open();

        // Ignore requests until recovery is done, because they could end an attempt whose container is still
        // to be adopted. The leader and the reaper repeat their requests.
        if !state.is_recovered && !matches!(message, SupervisorMessage::Recovered(_)) {
            return Ok(());
        }

        match message {
            SupervisorMessage::Start(attempt, fence) => state.start(&myself, attempt, fence).await?,
            SupervisorMessage::Cancel(attempt, fence) => state.cancel(&myself, attempt, fence).await?,
            SupervisorMessage::Expand(delivery, fence) => state.expand(delivery, fence),
            SupervisorMessage::Clean(Survivor { attempt, fence, slot }) => {
                state.spawn(&myself, attempt, fence, slot, Duty::Clean).await?;
            }
            SupervisorMessage::Recovered(leftovers) => state.finish_recovery(&myself, leftovers).await?,
            SupervisorMessage::Expanded(delivery) => {
                state.expanding.remove(&delivery);
            }
            SupervisorMessage::Stopped(attempt) => {
                state.free_slot_early(attempt);
                state.start_waiting(&myself).await?;
            }
            SupervisorMessage::Cleaned(attempt) => {
                state.free_slot(attempt);
                state.start_waiting(&myself).await?;
            }
            SupervisorMessage::LeaseChanged => {
                state.kill_if_lease_expired();
                state.watch_lease();
            }
        }

        state.publish_counts();
        Ok(())
    }

    /// Handles the exit of a runner. A runner that has finished its attempt stops without a reason. Any other
    /// exit is a bug in the runner: this supervisor then restarts and adopts the running attempts. A panic in
    /// the attempt's work fails only that attempt and does not get here.
    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<Self::Msg>,
        event: SupervisionEvent,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        match event {
            SupervisionEvent::ActorTerminated(runner, _, None) => {
                if let Some(attempt) = state.attempts.remove(&runner.get_id()) {
                    state.runners.context.active_runners().remove(&attempt);
                }
                state.start_waiting(&myself).await?;
                state.publish_counts();
                Ok(())
            }
            // A runner has failed. `post_stop` must wait for the other runners before the restart. ractor
            // skips `post_stop` after an error, so stop instead of returning one.
            SupervisionEvent::ActorTerminated(_, _, Some(why)) => {
                myself.stop(Some(why));
                Ok(())
            }
            SupervisionEvent::ActorFailed(_, error) => {
                myself.stop(Some(error.to_string()));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Stops the runners but leaves their containers running, to be adopted after the restart.
    async fn post_stop(
        &self,
        myself: ActorRef<Self::Msg>,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        state.tasks.cancel().await;
        myself.get_cell().stop_children_and_wait(None, None).await;
        state.runners.forget_runners();
        Ok(())
    }
}

/// Finds what an earlier supervisor left behind: results to report, and containers to adopt or remove.
async fn recover(context: RunnerContext) -> Result<SupervisorMessage, ActorProcessingErr> {
    let root = context.options.attempts.clone();
    let (reports, _unreadable) = tokio::task::spawn_blocking(move || report::read_stored(&root)).await??;

    // Wait until the heartbeat task has registered this node. Registering commits a log entry, which may need
    // the disk space that ended attempts hold. So free that space meanwhile.
    let mut registered = context.registered.subscribe();
    let registration = async { registered.wait_for(|registered| *registered).await.map(drop) };
    let free_space = async {
        for report in &reports {
            execution::clean_if_disk_is_low(&context, report).await;
        }
        // Only the registration may end the wait below.
        std::future::pending().await
    };
    tokio::select! {
        biased;
        done = registration => done?,
        () = free_space => {}
    }

    let mut survivors = list_survivors(&context).await;
    let mut results = Vec::new();
    for report in reports {
        let remains = survivors
            .iter()
            .find(|survivor| survivor.attempt == report.attempt && survivor.fence == report.fence);
        results.push(StoredResult { slot: remains.and_then(|survivor| survivor.slot), report });
    }

    // Adopt attempts that already have a slot first. They must keep that slot, because their network belongs
    // to it.
    survivors.sort_by_key(|survivor| survivor.slot.is_none());

    // The supervisor takes no requests before this message, so nothing runs, reports or expands meanwhile.
    until_release_is_supported(&*context.replica).await;
    Ok(SupervisorMessage::Recovered(Leftovers { results, survivors }))
}

/// Asks the executor for its attempts, until it answers.
async fn list_survivors(context: &RunnerContext) -> Vec<Survivor> {
    loop {
        let listed = context.work.survivors().await;
        context.tasks().record_for(Task::Registration, "attempts from before the start", &listed);
        if let Ok(survivors) = listed {
            return survivors;
        }
        tokio::time::sleep(context.options.heartbeat).await;
    }
}

type Myself = ActorRef<Mail<SupervisorMessage>>;

impl State {
    async fn finish_recovery(
        &mut self,
        myself: &Myself,
        leftovers: Leftovers,
    ) -> Result<(), ActorProcessingErr> {
        for StoredResult { report, slot } in leftovers.results {
            tracing::info!(attempt = %report.attempt, "reporting a result that was stored before the restart");
            self.spawn(myself, report.attempt, report.fence, slot, Duty::ReportStored(report)).await?;
        }
        self.adopt(myself, leftovers.survivors).await?;
        // The replicated state may have changed during the adoption.
        self.runners.sync_with_state();

        self.is_recovered = true;
        self.runners.ready.send_replace(true);
        // If the lease expired during recovery, this kills the adopted attempts.
        self.watch_lease();
        Ok(())
    }

    /// Adopts the survivors that still belong on this node, and cleans up the others.
    async fn adopt(&mut self, myself: &Myself, survivors: Vec<Survivor>) -> Result<(), ActorProcessingErr> {
        let context = self.runners.context.clone();
        let state = context.replica.state();

        for Survivor { attempt, fence, slot } in survivors {
            // A survivor with a stored result has a runner already.
            if context.active_runners().contains_key(&attempt) {
                continue;
            }

            let is_placed_here =
                current_job_state(&state, context.options.facts.node, attempt, fence).is_some();
            if is_placed_here && context.reason_not_to_start(&state, attempt.job).is_none() {
                tracing::info!(%attempt, ?slot, "adopting an attempt that started before the restart");
                // Allow any slot number, because the node may have fewer slots than when the attempt started.
                let slot =
                    slot.or_else(|| self.first_unused_slot(0..u16::MAX)).ok_or("no slot number is free")?;
                self.spawn(myself, attempt, fence, Some(slot), Duty::Run { slot, adopted: true }).await?;
            } else {
                tracing::info!(%attempt, %fence, "removing the remains of an attempt that has ended");
                self.spawn(myself, attempt, fence, slot, Duty::Clean).await?;
            }
        }
        Ok(())
    }

    async fn start_waiting(&mut self, myself: &Myself) -> Result<(), ActorProcessingErr> {
        for (attempt, fence) in std::mem::take(&mut self.waiting) {
            self.start(myself, attempt, fence).await?;
        }
        Ok(())
    }

    /// Handles a request to start an attempt. If the attempt cannot start now, the leader repeats the request
    /// or revokes the placement.
    async fn start(
        &mut self,
        myself: &Myself,
        attempt: AttemptId,
        fence: Fence,
    ) -> Result<(), ActorProcessingErr> {
        let context = &self.runners.context;
        if context.active_runners().contains_key(&attempt) {
            return Ok(());
        }

        let state = context.replica.state();
        let Some(job_state) = current_job_state(&state, context.options.facts.node, attempt, fence) else {
            tracing::debug!(%attempt, %fence, "not starting an attempt: it is no longer placed here");
            return Ok(());
        };

        // The attempt has started before, but recovery has found nothing to adopt.
        if job_state == JobState::Running {
            let lost = AttemptResult::new(Outcome::Lost, "its container is gone from its node");
            return self.spawn(myself, attempt, fence, None, Duty::EndWithoutRunning(lost)).await;
        }
        if state.must_stop(attempt.job) {
            return self.cancel(myself, attempt, fence).await;
        }
        if context.deadline.borrow().is_none_or(|deadline| deadline <= Instant::now()) {
            tracing::warn!(%attempt, "not starting an attempt: this node has no lease");
            return Ok(());
        }
        if let Some(why) = context.reason_not_to_start(&state, attempt.job) {
            // Do nothing, so that the leader revokes the placement. Unlike a lost attempt, that uses up no
            // retry.
            tracing::warn!(%attempt, why, "not starting an attempt: this node does not suit it");
            return Ok(());
        }

        let Some(slot) = self.best_slot(attempt) else {
            tracing::debug!(%attempt, "waiting for a slot that is being cleaned up");
            self.waiting.insert(attempt, fence);
            return Ok(());
        };
        tracing::info!(%attempt, %fence, slot, "starting an attempt");
        self.spawn(myself, attempt, fence, Some(slot), Duty::Run { slot, adopted: false }).await
    }

    /// Spawns a runner unless the attempt already has one. `slot` is None if the attempt neither runs nor has
    /// containers.
    async fn spawn(
        &mut self,
        myself: &Myself,
        attempt: AttemptId,
        fence: Fence,
        slot: Option<u16>,
        duty: Duty,
    ) -> Result<(), ActorProcessingErr> {
        let context = self.runners.context.clone();
        if context.active_runners().contains_key(&attempt) {
            return Ok(());
        }

        let paused = context.replica.state().paused_runs.contains(&attempt.job.run);
        let is_marked = context.replica.state().is_marked(attempt.job);
        let deadline = watch::Sender::new(context.deadline_for(&context.replica.state(), attempt, is_marked));
        let kill = CancellationToken::new();
        let backlog = Backlog::default();

        let arguments = attempt_runner::Arguments {
            context: context.clone(),
            attempt,
            fence,
            paused,
            deadline: deadline.subscribe(),
            kill: kill.clone(),
            duty,
            backlog: backlog.clone(),
        };
        let (runner, _) = Actor::spawn_linked(None, Runner, arguments, myself.get_cell()).await?;
        self.attempts.insert(runner.get_id(), attempt);

        let active = ActiveRunner {
            fence,
            slot,
            since: clock::now(),
            runner: Address::new(runner, backlog),
            paused,
            cancelled: false,
            is_marked,
            deadline,
            kill,
            ended_at: None,
        };
        context.active_runners().insert(attempt, active);
        Ok(())
    }

    fn first_unused_slot(&self, slots: impl IntoIterator<Item = u16>) -> Option<u16> {
        let busy: BTreeSet<u16> =
            self.runners.context.active_runners().values().filter_map(|runner| runner.slot).collect();
        slots.into_iter().find(|slot| !busy.contains(slot))
    }

    /// Returns a free slot. Prefers one in which something is already prepared for the job.
    fn best_slot(&self, attempt: AttemptId) -> Option<u16> {
        let context = &self.runners.context;
        let all = 0..context.options.facts.capacity.slots;
        let prepared = context.work.prepared_slots(attempt.job).into_iter().filter(|slot| all.contains(slot));
        self.first_unused_slot(prepared.chain(all.clone()))
    }

    fn free_slot(&self, attempt: AttemptId) {
        self.runners.context.active_runners().entry(attempt).and_modify(|runner| runner.slot = None);
    }

    /// Frees an attempt's slot before its cleanup, unless too many cleanups are unfinished.
    fn free_slot_early(&self, attempt: AttemptId) {
        let context = &self.runners.context;
        let max_cleanups = MAX_CLEANUPS_PER_SLOT * usize::from(context.options.facts.capacity.slots);

        let mut runners = context.active_runners();
        let cleanups = runners.values().filter(|runner| runner.slot.is_none()).count();
        if cleanups < max_cleanups {
            runners.entry(attempt).and_modify(|runner| runner.slot = None);
        }
    }

    async fn cancel(
        &mut self,
        myself: &Myself,
        attempt: AttemptId,
        fence: Fence,
    ) -> Result<(), ActorProcessingErr> {
        let context = &self.runners.context;
        let node = context.options.facts.node;
        let is_placed_here = current_job_state(&context.replica.state(), node, attempt, fence).is_some();

        if let Some(runner) = context.active_runners().get_mut(&attempt) {
            if is_placed_here {
                runner.cancel();
            } else {
                // An attempt that is no longer placed on this node gets no grace period.
                runner.kill.cancel();
            }
            return Ok(());
        }

        // The attempt has no runner yet. It needs one only to report its end.
        if is_placed_here {
            let cancelled = AttemptResult::new(Outcome::Cancelled, "cancelled before it began");
            self.spawn(myself, attempt, fence, None, Duty::EndWithoutRunning(cancelled)).await?;
        }
        Ok(())
    }

    /// Spawns the expansion of a delivery, unless it is under way.
    fn expand(&mut self, delivery: DeliveryId, fence: Fence) {
        if self.expanding.insert(delivery) {
            let context = self.runners.context.clone();
            let sources = self.sources.clone();
            self.tasks.spawn(async move {
                expansion::delivery::expand(&context.replica, &sources, delivery, fence).await;
                Ok(SupervisorMessage::Expanded(delivery))
            });
        }
    }

    /// Spawns a task that reports when the lease is renewed, or when the next deadline passes.
    fn watch_lease(&mut self) {
        let mut deadline = self.runners.context.deadline.subscribe();
        // Whoever moves `safe_job_deadline` changes `deadline` afterwards, which wakes this task.
        let safe_job_deadline = self.runners.context.safe_job_deadline.subscribe();

        self.tasks.spawn(async move {
            // Once the lease has expired, only the deadline for unmarked jobs is left.
            let next_deadline = deadline.borrow_and_update().or(*safe_job_deadline.borrow());
            let expiry = async {
                match next_deadline {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                never = faults::poll_faults_at(Point::Runners) => match never {},
                changed = deadline.changed() => changed?,
                () = expiry => {}
            }
            Ok(SupervisorMessage::LeaseChanged)
        });
    }

    /// Kills the attempts whose deadline has passed. A marked job must be gone before another one gets its concurrency
    /// group or environment.
    fn kill_if_lease_expired(&self) {
        // Check the deadlines again, because the lease may have been renewed since the timer fired.
        let now = Instant::now();
        let clear_if_expired =
            |deadline: &mut Option<Instant>| deadline.take_if(|deadline| *deadline <= now).is_some();
        let context = &self.runners.context;
        let has_lease_expired = context.deadline.send_if_modified(clear_if_expired);
        let is_safe_time_over = context.safe_job_deadline.send_if_modified(clear_if_expired);
        if !has_lease_expired && !is_safe_time_over {
            return;
        }

        context.refresh_deadlines();
        let runners = context.active_runners();
        let alive = runners.values().filter(|runner| !runner.kill.is_cancelled());
        let (going_on, ending): (Vec<_>, Vec<_>) =
            alive.partition(|runner| runner.deadline.borrow().is_some());
        for runner in &ending {
            runner.kill.cancel();
        }

        if !ending.is_empty() {
            tracing::error!(attempts = ending.len(), "lease expired: killing attempts");
            counter!(SELF_FENCED).increment(1);
        }
        if !going_on.is_empty() {
            tracing::warn!(attempts = going_on.len(), "lease expired: attempts that hold no lock go on");
        }
    }

    /// Publishes the number of runners, which `Runners::wait_until_idle` watches, and the metrics of slots.
    fn publish_counts(&self) {
        let context = &self.runners.context;
        let runner_count = context.active_runners().len();
        self.runners.runner_count.send_replace(runner_count);

        let busy = context.active_runners().values().filter(|runner| runner.slot.is_some()).count();
        let free = usize::from(context.options.facts.capacity.slots).saturating_sub(busy);
        let has_lease = context.deadline.borrow().is_some();
        gauge!(SLOTS, "state" => "busy").set(busy as f64);
        gauge!(SLOTS, "state" => "idle").set(if has_lease { free as f64 } else { 0.0 });
        gauge!(SLOTS, "state" => "offline").set(if has_lease { 0.0 } else { free as f64 });
    }
}
