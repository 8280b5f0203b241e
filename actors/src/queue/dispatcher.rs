//! Tells nodes which attempts to start and cancel.
//!
//! A request is sent as soon as an effect (a notice of the state machine about an applied entry) asks for it.
//! It is repeated while the node's heartbeat disagrees with the replicated state, so all requests are
//! idempotent. The planner calls such a request a *correction*.
//!
//! The dispatcher sees every effect, so it also records the metrics of how long jobs wait and run, and of how
//! long a node takes to carry out an *intent*: a committed cancel, pause or resume.

use std::collections::HashSet;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::{AttemptId, JobId, NodeId, Outcome};
use faults::Point;
use metrics::histogram;
use planner::Correction;
use ractor::ActorProcessingErr;
use state_machine::Effect;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::intents::{Intent, Intents};
use crate::gateway::Request;
use crate::leader::LeaderContext;
use crate::metrics::{INTENT_SECONDS, PLACED_SECONDS, QUEUED_SECONDS, RUN_SECONDS, seconds_between};
use crate::wakeups::ticker;

/// Identifies a request to a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum RequestKey {
    Start(NodeId, AttemptId),
    Cancel(NodeId, AttemptId),
}

struct Dispatcher {
    leader: LeaderContext,
    calls: JoinSet<RequestKey>,
    /// The requests in `calls`. They are not sent again before their call has ended.
    in_flight: HashSet<RequestKey>,
    intents: Intents,
}

pub(crate) async fn run(leader: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut effects = leader.replica.effects();
    let mut ticker = ticker(leader.options.reconcile);
    let mut dispatcher =
        Dispatcher { leader, calls: JoinSet::new(), in_flight: HashSet::new(), intents: Intents::default() };

    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::poll_faults_at(Point::Dispatcher) => match never {},
            Some(ended) = dispatcher.calls.join_next() => {
                dispatcher.in_flight.remove(&ended?);
            }
            effect = effects.recv() => match effect {
                Ok((_, effect)) => dispatcher.handle_effect(effect),
                // The missed effects may have ended jobs, whose intents would then never be removed.
                Err(RecvError::Lagged(_)) => dispatcher.intents = Intents::default(),
                Err(RecvError::Closed) => return Err("the store has closed".into()),
            },
            _ = ticker.tick() => dispatcher.reconcile(),
        }
    }
}

impl Dispatcher {
    fn handle_effect(&mut self, effect: Effect) {
        match effect {
            Effect::StartAttempt { node, attempt, fence } => {
                // Drop any cancel recorded for the previous attempt: preemption cancels an attempt without
                // ending its job.
                self.intents.forget(attempt.job);
                self.send(node, Correction::Start(attempt, fence));
            }
            Effect::CancelAttempt { node, attempt, fence } => {
                self.intents.record(attempt.job, Intent::Cancel, Instant::now());
                self.send(node, Correction::Cancel(attempt, fence));
            }
            other => {
                let now = Instant::now();
                let state = self.leader.replica.state();
                self.update_cooldown(&state, &other);
                self.record_metrics(&state, &other, now);
            }
        }
    }

    /// Compares each node's last heartbeat with the replicated state, and sends the missing starts and
    /// cancels.
    fn reconcile(&mut self) {
        let state = self.leader.replica.state();
        let heartbeats = self.leader.leases.heartbeats();

        for heartbeat in heartbeats.iter().filter(|heartbeat| state.is_peer(heartbeat.node)) {
            for correction in heartbeat.corrections(&state) {
                self.send(heartbeat.node, correction);
            }
        }
    }

    /// Asks a node to start or cancel an attempt, unless the same request is under way.
    fn send(&mut self, node: NodeId, correction: Correction) {
        // A worker needs no request. Its peer sends it each change of the state at once, and the worker
        // starts and cancels its attempts by that state.
        if self.leader.replica.state().is_worker(node) {
            return;
        }

        let (key, request) = match correction {
            Correction::Start(attempt, fence) => {
                (RequestKey::Start(node, attempt), Request::StartAttempt { attempt, fence })
            }
            Correction::Cancel(attempt, fence) => {
                (RequestKey::Cancel(node, attempt), Request::CancelAttempt { attempt, fence })
            }
        };
        if !self.in_flight.insert(key) {
            return;
        }

        let gateway = self.leader.gateway.clone();
        let tasks = self.leader.tasks().clone();
        self.calls.spawn(async move {
            let answer = gateway.call(node, request).await;
            tasks.record_for(Task::Dispatching, node, &answer);
            key
        });
    }

    /// Tells the lease table how attempts end. A node that fails one gets no jobs during a cooldown.
    fn update_cooldown(&self, state: &ClusterState, effect: &Effect) {
        let new_cooldown =
            self.leader.leases.with_table(|table, now| table.observe_effect(state, effect, now));
        if let Some((node, cooldown)) = new_cooldown {
            tracing::info!(%node, rest = ?cooldown, "node failed an attempt; placing no jobs there for a while");
        }
    }

    fn record_metrics(&mut self, state: &ClusterState, effect: &Effect, now: Instant) {
        match effect {
            Effect::JobFinished { job, outcome } => {
                record_job_times(state, *job);
                if *outcome == Outcome::Cancelled {
                    self.complete_intent(*job, Intent::Cancel, now);
                }
                self.intents.forget(*job);
            }
            Effect::PauseAttempt { attempt, pause } => {
                let intent = if *pause { Intent::Pause } else { Intent::Resume };
                self.intents.record(attempt.job, intent, now);
            }
            Effect::AttemptPaused { attempt, paused } => {
                let intent = if *paused { Intent::Pause } else { Intent::Resume };
                self.complete_intent(attempt.job, intent, now);
            }
            _ => {}
        }
    }

    fn complete_intent(&mut self, job: JobId, intent: Intent, now: Instant) {
        if let Some(took) = self.intents.complete(job, intent, now) {
            histogram!(INTENT_SECONDS, "intent" => intent.as_str()).record(took.as_secs_f64());
        }
    }
}

/// Records how long a finished job spent in each phase that it reached.
fn record_job_times(state: &ClusterState, id: JobId) {
    let Some(job) = state.jobs.get(&id) else { return };
    let was_placed = job.placed_at.0 > 0;
    let was_started = job.started_at.0 > 0;

    if was_placed {
        histogram!(QUEUED_SECONDS).record(seconds_between(job.queued_at, job.placed_at));
    }
    if was_placed && was_started {
        histogram!(PLACED_SECONDS).record(seconds_between(job.placed_at, job.started_at));
        histogram!(RUN_SECONDS).record(seconds_between(job.started_at, job.finished_at));
    }
}
