//! Tells nodes which attempts to start and cancel. A request is sent as soon as an effect asks for it, and
//! repeated while the node's heartbeat disagrees with the replicated state. All requests are idempotent.

use std::collections::HashSet;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::{AttemptId, JobId, NodeId, Outcome};
use metrics::histogram;
use planner::Correction;
use ractor::ActorProcessingErr;
use state_machine::Effect;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::intents::{Intent, Intents};
use crate::gateway::Request;
use crate::leader::LeaderContext;
use crate::metrics::{INTENT_SECONDS, PLACED_SECONDS, QUEUED_SECONDS, RUN_SECONDS};
use faults::Point;

/// Unanswered requests, tracked to avoid sending duplicates. The flag is true for a start, false for a
/// cancel.
type InFlight = HashSet<(NodeId, AttemptId, bool)>;

pub(crate) async fn run(queue: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut effects = queue.replica.effects();
    let mut tick = tokio::time::interval(queue.options.reconcile);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut calls = JoinSet::new();
    let mut in_flight = InFlight::new();
    let mut intents = Intents::default();
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::poll_faults_at(Point::Dispatcher) => match never {},
            Some(done) = calls.join_next() => {
                in_flight.remove(&done?);
            }
            effect = effects.recv() => match effect {
                Ok((_, Effect::StartAttempt { node, attempt, fence })) => {
                    // Drop any cancel recorded for the previous attempt: preemption cancels an attempt
                    // without ending its job.
                    intents.forget(attempt.job);
                    send_correction(&queue, &mut calls, &mut in_flight, node, Correction::Start(attempt, fence));
                }
                Ok((_, Effect::CancelAttempt { node, attempt, fence })) => {
                    intents.record(attempt.job, Intent::Cancel, Instant::now());
                    send_correction(&queue, &mut calls, &mut in_flight, node, Correction::Cancel(attempt, fence));
                }
                Ok((_, effect)) => handle_effect(&queue, &mut intents, &effect),
                // The missed effects may have ended jobs, whose intents would then never be removed. Drop all
                // intents.
                Err(RecvError::Lagged(_)) => intents = Intents::default(),
                Err(RecvError::Closed) => return Err("the store has closed".into()),
            },
            _ = tick.tick() => reconcile(&queue, &mut calls, &mut in_flight),
        }
    }
}

fn send_correction(
    queue: &LeaderContext,
    calls: &mut JoinSet<(NodeId, AttemptId, bool)>,
    in_flight: &mut InFlight,
    node: NodeId,
    correction: Correction,
) {
    // A worker follows its state, which its peer sends at once.
    if queue.replica.state().is_worker(node) {
        return;
    }
    let (attempt, request) = match correction {
        Correction::Start(attempt, fence) => (attempt, Request::StartAttempt { attempt, fence }),
        Correction::Cancel(attempt, fence) => (attempt, Request::CancelAttempt { attempt, fence }),
    };
    let key = (node, attempt, matches!(request, Request::StartAttempt { .. }));
    if !in_flight.insert(key) {
        return;
    }
    let gateway = queue.gateway.clone();
    let tasks = queue.tasks().clone();
    calls.spawn(async move {
        tasks.record_for(Task::Dispatching, node, &gateway.call(node, request).await);
        key
    });
}

/// Compares each node's last heartbeat with the replicated state, and sends the missing starts and cancels.
fn reconcile(
    queue: &LeaderContext,
    calls: &mut JoinSet<(NodeId, AttemptId, bool)>,
    in_flight: &mut InFlight,
) {
    let state = queue.replica.state();
    for heartbeat in queue.leases.heartbeats().iter().filter(|heartbeat| state.is_peer(heartbeat.node)) {
        for correction in heartbeat.corrections(&state) {
            send_correction(queue, calls, in_flight, heartbeat.node, correction);
        }
    }
}

/// Updates the timing metrics from an effect, and starts a cooldown for a node that failed an attempt.
fn handle_effect(queue: &LeaderContext, intents: &mut Intents, effect: &Effect) {
    let now = Instant::now();
    let mut done = |job, intent: Intent| {
        if let Some(took) = intents.complete(job, intent, now) {
            histogram!(INTENT_SECONDS, "intent" => intent.as_str()).record(took.as_secs_f64());
        }
    };
    let state = queue.replica.state();
    if let Some((node, rest)) =
        queue.leases.with_table(|table, now| table.observe_effect(&state, effect, now))
    {
        tracing::info!(%node, ?rest, "node failed an attempt; placing no jobs there for a while");
    }
    match effect {
        Effect::JobFinished { job, outcome } => {
            record_job_times(&state, *job);
            if *outcome == Outcome::Cancelled {
                done(*job, Intent::Cancel);
            }
            intents.forget(*job);
        }
        Effect::PauseAttempt { attempt, pause } => {
            let intent = if *pause { Intent::Pause } else { Intent::Resume };
            intents.record(attempt.job, intent, now);
        }
        Effect::AttemptPaused { attempt, paused } => {
            done(attempt.job, if *paused { Intent::Pause } else { Intent::Resume });
        }
        _ => {}
    }
}

fn record_job_times(state: &ClusterState, id: JobId) {
    let Some(job) = state.jobs.get(&id).filter(|job| job.placed_at.0 > 0) else { return };
    let seconds = |millis: u64| millis as f64 / 1000.0;
    histogram!(QUEUED_SECONDS).record(seconds(job.placed_at.millis_since(job.queued_at)));
    if job.started_at.0 > 0 {
        histogram!(PLACED_SECONDS).record(seconds(job.started_at.millis_since(job.placed_at)));
        histogram!(RUN_SECONDS).record(seconds(job.finished_at.millis_since(job.started_at)));
    }
}
