//! Plans placements on a snapshot of the state and proposes them. Each placement is verified again when it is
//! applied.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_state::JobCounts;
use common::tasks::Task;
use domain::{LogIndex, Reply};
use metrics::{counter, gauge, histogram};
use planner::{Plan, Planner};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use state_machine::{Command, Placement, Reserve};
use tokio::time::Instant;

use crate::leader::LeaderContext;
use crate::mailbox::{Address, Backlog, Mail, Tasks};
use crate::metrics::{
    PLACEMENTS, PLAN_SECONDS, PREEMPTIONS, QUEUE_BOUND, QUEUE_OLDEST, QUEUE_OVERDUE, RESERVATIONS,
    age_seconds, record_job_counts,
};
use faults::Point;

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
    /// A planning round has ended. `applied` is the last log entry that the plan is known to cover.
    Planned { applied: LogIndex, planner: Box<Planner>, pause: Duration },
    /// The jobs were counted for the metrics.
    Counted,
}

pub(crate) struct State {
    queue: LeaderContext,
    tasks: Tasks<Message>,
    /// The log index that the last plan covered. A later entry triggers the next plan.
    applied: LogIndex,
    /// None before the first plan, and while a plan is being made.
    planner: Option<Box<Planner>>,
    /// The time to wait before the next plan, so that it covers a burst of changes.
    pause: Duration,
    /// When jobs were last counted for the metrics. None while a count is in progress.
    counted: Option<Instant>,
}

impl Actor for Scheduler {
    type Msg = Mail<Message>;
    type State = State;
    type Arguments = (LeaderContext, Backlog);

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        (queue, backlog): Self::Arguments,
    ) -> Result<State, ActorProcessingErr> {
        let tasks = Tasks::new("scheduler", Address::new(myself, backlog));
        let applied = LogIndex::default();
        let pause = queue.options.debounce;
        let mut state = State { queue, tasks, applied, planner: None, pause, counted: None };
        state.update_gauges();
        state.wait_for_plan_trigger();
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
            Message::Counted => state.counted = Some(Instant::now()),
            Message::Planned { applied, planner, pause } => {
                (state.applied, state.planner, state.pause) = (applied, Some(planner), pause);
                if state.counted.take_if(|at| at.elapsed() >= COUNT_INTERVAL).is_some() {
                    state.update_gauges();
                }
                state.wait_for_plan_trigger();
            }
        }
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<Self::Msg>, state: &mut State) -> Result<(), ActorProcessingErr> {
        state.tasks.cancel().await;
        for name in [QUEUE_OLDEST, QUEUE_BOUND, QUEUE_OVERDUE] {
            gauge!(name).set(0.0);
        }
        record_job_counts(&JobCounts::default());
        Ok(())
    }
}

impl State {
    fn wait_for_plan_trigger(&mut self) {
        let queue = self.queue.clone();
        let seen = self.applied;
        self.tasks.spawn(async move {
            let mut applied = queue.replica.applied();
            tokio::select! {
                never = faults::poll_faults_at(Point::Scheduler) => match never {},
                changed = applied.wait_for(|index| *index > seen) => drop(changed?),
                () = queue.leases.changed.notified() => {}
                () = tokio::time::sleep(queue.options.reconcile) => {}
            }
            Ok(Message::Changed)
        });
    }

    fn plan(&mut self) {
        let queue = self.queue.clone();
        let pause = self.pause;
        let mut planner = self.planner.take().unwrap_or_default();
        self.tasks.spawn(async move {
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            let applied = *queue.replica.applied().borrow();
            let state = queue.replica.state();
            let (candidates, asked) = queue.leases.with_table(|table, now| {
                (if state.queue.is_empty() { BTreeSet::new() } else { table.candidates(&state, now) }, now)
            });
            // Plan on a blocking thread: a new leader's first plan reads the whole queue and must not delay
            // heartbeats.
            let planning = tokio::task::spawn_blocking(move || {
                let since = Instant::now();
                (planner.plan(&state, &candidates, clock::now()), since.elapsed(), planner, state, candidates)
            });
            let (plan, took, planner, state, candidates) = planning.await?;
            if !state.queue.is_empty() {
                histogram!(PLAN_SECONDS).record(took);
            }
            let debounce = queue.options.debounce;
            let is_premature =
                queue.leases.with_table(|table, _| table.is_premature(&plan, &state, &candidates, asked));
            drop(state);
            let pause = if !is_premature && propose_plan(&queue, plan).await {
                // No debounce is needed: changes have already accumulated while the plan was being committed.
                Duration::ZERO
            } else {
                (took * PAUSE_FACTOR).clamp(debounce, debounce * MAX_PAUSE_DEBOUNCES)
            };
            Ok(Message::Planned { applied, planner, pause })
        });
    }

    fn update_gauges(&mut self) {
        let state = self.queue.replica.state();
        let now = clock::now().max(state.now);
        let (first, last) =
            self.planner.as_ref().and_then(|planner| planner.due_times()).unwrap_or((now, now));
        gauge!(QUEUE_OVERDUE).set(now.millis_since(first) as f64 / 1000.0);
        gauge!(QUEUE_BOUND).set(last.millis_since(now) as f64 / 1000.0);
        self.tasks.spawn(async move {
            let counting = tokio::task::spawn_blocking(move || {
                let queued = state.queue.iter().filter_map(|(key, ())| state.jobs.get(&key.job));
                (age_seconds(&state, queued.map(domain::Job::waiting_since)), state.job_counts())
            });
            let (oldest, counts) = counting.await?;
            gauge!(QUEUE_OLDEST).set(oldest);
            record_job_counts(&counts);
            Ok(Message::Counted)
        });
    }
}

/// Proposes a plan's reservations and placements, and returns whether any was accepted. The next plan covers
/// whatever fails.
async fn propose_plan(queue: &LeaderContext, Plan { reservations, placements }: Plan) -> bool {
    let mut has_reserved = false;
    for reservation in reservations {
        if propose(queue, reservation.clone().into()).await.is_some() {
            let Reserve { job, node, victims, out_of_turn } = reservation;
            tracing::info!(%job, %node, ?victims, out_of_turn, "reserved room for a job");
            has_reserved = true;
            counter!(RESERVATIONS).increment(1);
            counter!(PREEMPTIONS).increment(victims.len() as u64);
        }
    }
    if placements.is_empty() {
        return has_reserved;
    }
    let reply = propose(queue, Command::from(state_machine::Place { placements: placements.clone() })).await;
    let Some(Reply::Placed { placed, refused }) = reply else { return has_reserved };
    for Placement { job, node, .. } in placements {
        match refused.iter().find(|(other, _)| *other == job) {
            Some((_, refusal)) => tracing::debug!(%job, %refusal, "placement refused"),
            None => tracing::info!(%job, %node, "job placed"),
        }
    }
    counter!(PLACEMENTS).increment(u64::from(placed));
    has_reserved || placed > 0
}

async fn propose(queue: &LeaderContext, command: Command) -> Option<Reply> {
    match queue.propose(Task::Scheduling, command).await {
        Ok(Reply::Refused(refusal)) => tracing::debug!(%refusal, "part of a plan was refused"),
        Ok(reply) => return Some(reply),
        Err(_) => {}
    }
    None
}
