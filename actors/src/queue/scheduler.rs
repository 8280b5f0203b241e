//! Plans placements on a snapshot of the state and proposes them. Each placement is verified again when it is
//! applied.
//!
//! The actor alternates between two tasks. One waits for a change, and sends [`Message::Changed`]. The other
//! makes and proposes a plan, and sends [`Message::Planned`].

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_state::JobCounts;
use common::tasks::Task;
use domain::{LogIndex, Reply};
use faults::Point;
use metrics::{counter, gauge, histogram};
use planner::{Plan, Planner};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use state_machine::{Command, DisplaceHiddenWork, Displacement, Place, Placement, Reserve};
use tokio::time::Instant;

use crate::leader::LeaderContext;
use crate::mailbox::{Address, Backlog, Mail, Tasks};
use crate::metrics::{
    PLACEMENTS, PLAN_SECONDS, PREEMPTIONS, QUEUE_BOUND, QUEUE_OLDEST, QUEUE_OVERDUE, RESERVATIONS,
    age_seconds, record_job_counts, seconds_between,
};
use crate::pulse::rest_until;
use crate::replica::until_release_is_supported;

/// After a plan that changed nothing, the scheduler pauses this many times as long as the planning took, so
/// that unplaceable jobs cost the leader little time. The pause lasts from one to [`MAX_PAUSE_DEBOUNCES`]
/// debounce intervals.
const PAUSE_FACTOR: u32 = 19;
const MAX_PAUSE_DEBOUNCES: u32 = 50;
/// How often jobs are counted for the metrics. Counting visits every open job, so it runs rarely and in a
/// separate task.
const COUNT_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct Scheduler;

pub(crate) enum Message {
    /// Jobs, nodes or leases may have changed, or the reconcile interval has passed.
    Changed,
    /// A planning round has ended. Holds the new values for the fields of [`State`] with these names.
    Planned { covered: LogIndex, planner: Box<Planner>, pause: Duration },
    /// The jobs were counted for the metrics.
    Counted,
}

pub(crate) struct State {
    leader: LeaderContext,
    tasks: Tasks<Message>,
    /// The log index that the last plan covered. A later entry triggers the next plan.
    covered: LogIndex,
    /// Keeps what it has learned about the queue from one plan to the next. None before the first plan, and
    /// while the planning task has it.
    planner: Option<Box<Planner>>,
    /// The time to wait before the next plan, so that it covers a burst of changes.
    pause: Duration,
    /// When jobs were last counted for the metrics. None while a count is in progress.
    counted_at: Option<Instant>,
}

impl Actor for Scheduler {
    type Msg = Mail<Message>;
    type State = State;
    type Arguments = (LeaderContext, Backlog);

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        (leader, backlog): Self::Arguments,
    ) -> Result<State, ActorProcessingErr> {
        let mut state = State {
            tasks: Tasks::new("scheduler", Address::new(myself, backlog)),
            covered: LogIndex::default(),
            planner: None,
            pause: leader.options.debounce,
            counted_at: None,
            leader,
        };

        state.update_gauges();
        state.wait_for_change();
        Ok(state)
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        mail: Self::Msg,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        match mail.open() {
            Message::Changed => state.plan(),
            Message::Counted => state.counted_at = Some(Instant::now()),
            Message::Planned { covered, planner, pause } => {
                state.covered = covered;
                state.planner = Some(planner);
                state.pause = pause;

                if state.counted_at.is_some_and(|at| at.elapsed() >= COUNT_INTERVAL) {
                    state.counted_at = None;
                    state.update_gauges();
                }
                state.wait_for_change();
            }
        }
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<Self::Msg>, state: &mut State) -> Result<(), ActorProcessingErr> {
        state.tasks.cancel().await;

        // The next leader reports these gauges from now on.
        for name in [QUEUE_OLDEST, QUEUE_BOUND, QUEUE_OVERDUE] {
            gauge!(name).set(0.0);
        }
        record_job_counts(&JobCounts::default());
        Ok(())
    }
}

impl State {
    /// Spawns the task that waits for a reason to plan again.
    fn wait_for_change(&mut self) {
        let leader = self.leader.clone();
        let covered = self.covered;

        self.tasks.spawn(async move {
            rest_until(until_release_is_supported(&*leader.replica)).await;

            let mut applied = leader.replica.applied();
            tokio::select! {
                never = faults::poll_faults_at(Point::Scheduler) => match never {},
                changed = applied.wait_for(|index| *index > covered) => drop(changed?),
                () = leader.leases.changed.notified() => {}
                () = tokio::time::sleep(leader.options.reconcile) => {}
            }
            Ok(Message::Changed)
        });
    }

    /// Spawns the task that plans. The task takes the planner, and returns it in its message.
    fn plan(&mut self) {
        let planner = self.planner.take().unwrap_or_default();
        self.tasks.spawn(plan_round(self.leader.clone(), planner, self.pause));
    }

    /// Sets the gauges of the queue. Spawns a task for those that need a count of the jobs.
    fn update_gauges(&mut self) {
        let state = self.leader.replica.state();
        let now = clock::now().max(state.now);

        // A queued job becomes *due* once it has waited so long that new jobs can no longer overtake it.
        let due_times = self.planner.as_ref().and_then(|planner| planner.due_times());
        let (first_due, last_due) = due_times.unwrap_or((now, now));
        gauge!(QUEUE_OVERDUE).set(seconds_between(first_due, now));
        gauge!(QUEUE_BOUND).set(seconds_between(now, last_due));

        self.tasks.spawn(async move {
            let counting = tokio::task::spawn_blocking(move || {
                let queued = state.queue.iter().filter_map(|(key, ())| state.jobs.get(&key.job));
                let longest_wait = age_seconds(&state, queued.map(domain::Job::waiting_since));
                (longest_wait, state.job_counts())
            });
            let (longest_wait, counts) = counting.await?;

            gauge!(QUEUE_OLDEST).set(longest_wait);
            record_job_counts(&counts);
            Ok(Message::Counted)
        });
    }
}

/// Waits for `pause`, and then makes one plan and proposes it.
async fn plan_round(
    leader: LeaderContext,
    mut planner: Box<Planner>,
    pause: Duration,
) -> Result<Message, ActorProcessingErr> {
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }

    // Read the index before the state, so that the plan covers at least that entry.
    let covered = *leader.replica.applied().borrow();
    let state = leader.replica.state();
    let (candidates, candidates_at) = leader.leases.with_table(|table, now| {
        let candidates = if state.queue.is_empty() { BTreeSet::new() } else { table.candidates(&state, now) };
        (candidates, now)
    });

    // Plan on a blocking thread: a new leader's first plan reads the whole queue and must not delay
    // heartbeats. The thread hands back the values that were moved into it.
    let planning = tokio::task::spawn_blocking(move || {
        let began = Instant::now();
        let plan = planner.plan(&state, &candidates, clock::now());
        (plan, began.elapsed(), planner, state, candidates)
    });
    let (plan, took, planner, state, candidates) = planning.await?;
    if !state.queue.is_empty() {
        histogram!(PLAN_SECONDS).record(took);
    }

    // A new leader has not heard from all nodes at first, and those nodes may have room. A plan that preempts
    // jobs during that time is *premature*, and is dropped.
    let is_premature =
        leader.leases.with_table(|table, _| table.is_premature(&plan, &state, &candidates, candidates_at));
    drop(state);
    let has_changed_state = !is_premature && propose_plan(&leader, plan).await;

    let next_pause = if has_changed_state {
        // No debounce is needed: changes have already accumulated while the plan was being committed.
        Duration::ZERO
    } else {
        let debounce = leader.options.debounce;
        (took * PAUSE_FACTOR).clamp(debounce, debounce * MAX_PAUSE_DEBOUNCES)
    };
    Ok(Message::Planned { covered, planner, pause: next_pause })
}

/// Proposes a plan, and returns whether any part was accepted. The next plan covers whatever fails.
async fn propose_plan(leader: &LeaderContext, plan: Plan) -> bool {
    let has_reserved = propose_reservations(leader, plan.reservations).await;
    let has_displaced = propose_displacements(leader, plan.displacements).await;
    let has_placed = propose_placements(leader, plan.placements).await;
    has_reserved || has_displaced || has_placed
}

/// Returns whether the command was accepted.
async fn propose_displacements(leader: &LeaderContext, displacements: Vec<Displacement>) -> bool {
    if displacements.is_empty() {
        return false;
    }

    tracing::info!(?displacements, "stopping hidden work for waiting jobs");
    propose(leader, DisplaceHiddenWork { displacements }.into()).await.is_some()
}

/// Returns whether any reservation was accepted.
async fn propose_reservations(leader: &LeaderContext, reservations: Vec<Reserve>) -> bool {
    let mut has_reserved = false;
    for reservation in reservations {
        if propose(leader, reservation.clone().into()).await.is_none() {
            continue;
        }
        has_reserved = true;

        let Reserve { job, node, victims, out_of_turn } = reservation;
        tracing::info!(%job, %node, ?victims, out_of_turn, "reserved room for a job");
        counter!(RESERVATIONS).increment(1);
        counter!(PREEMPTIONS).increment(victims.len() as u64);
    }
    has_reserved
}

/// Returns whether any placement was accepted.
async fn propose_placements(leader: &LeaderContext, placements: Vec<Placement>) -> bool {
    if placements.is_empty() {
        return false;
    }

    let reply = propose(leader, Place { placements: placements.clone() }.into()).await;
    let Some(Reply::Placed { placed, refused }) = reply else { return false };

    for Placement { job, node, .. } in placements {
        match refused.iter().find(|(refused_job, _)| *refused_job == job) {
            Some((_, refusal)) => tracing::debug!(%job, %refusal, "placement refused"),
            None => tracing::info!(%job, %node, "job placed"),
        }
    }
    counter!(PLACEMENTS).increment(u64::from(placed));
    placed > 0
}

/// Returns the reply, or None if the command was refused or has failed.
async fn propose(leader: &LeaderContext, command: Command) -> Option<Reply> {
    match leader.propose(Task::Scheduling, command).await.ok()? {
        Reply::Refused(refusal) => {
            tracing::debug!(%refusal, "part of a plan was refused");
            None
        }
        reply => Some(reply),
    }
}
