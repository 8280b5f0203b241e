//! Sends the messages that wait in the replicated state to other servers, while this node leads.
//!
//! A message leaves the state only after it has been sent, so delivery is at least once. A slow receiver delays
//! neither builds nor other receivers. Commit statuses, deployments and notifications are the kinds of message. A
//! kind says what waits and how to send it, and [`Lanes`] decides when.

mod deployments;
pub(crate) mod lanes;
mod notifications;
mod run_details;
mod statuses;

use std::hash::Hash;
use std::pin::Pin;
use std::time::Duration;

use cluster_state::ClusterState;
use domain::{ContactKind, RepoId};
use faults::Point;
use ractor::ActorProcessingErr;
use state_machine::{Effect, ReportContact};
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use self::deployments::Deployments;
use self::lanes::{Failure, Lanes, Queued};
use self::notifications::Notifications;
use self::statuses::Statuses;
use crate::leader::LeaderContext;

/// Retry delay for a repository whose token cannot be decrypted. An operator has to fix the key file first.
const SEALED_TOKEN_DELAY: Duration = Duration::from_secs(60);

/// A kind of message, with what the leader remembers about it between two tries.
trait MessageKind {
    /// The messages of a lane are sent one at a time.
    type Lane: Clone + Eq + Hash + Send + 'static;
    /// The messages with the same key share their backoff.
    type Key: Clone + Eq + Hash + Send + 'static;
    /// What [`Self::send`] needs beyond the lane and the key.
    type Detail;
    /// What a try leaves for [`Self::record`].
    type Receipt: Send + 'static;

    /// Takes note of an effect. Returns whether a message may have become ready.
    fn observe(&mut self, effect: &Effect) -> bool;

    /// Runs regularly, whether or not messages wait.
    async fn tick(&mut self, _state: &ClusterState) {}

    fn clear_gauges() {}

    /// Drops what this kind and the lanes remember about messages and receivers that are gone.
    fn forget_obsolete(&mut self, state: &ClusterState, lanes: &mut Lanes<Self::Lane, Self::Key>);

    /// Lists the messages of the lanes that are free, oldest first.
    fn queued(&self, state: &ClusterState, is_free: impl Fn(&Self::Lane) -> bool)
    -> Vec<QueuedMessage<Self>>;

    /// Returns the work that tries once to send a message, and removes it from the state unless it is to be tried
    /// again. None if there is nothing to send after all.
    fn send(&mut self, state: &ClusterState, message: QueuedMessage<Self>) -> Option<Sending<Self::Receipt>>;

    /// Takes note of a try. `pause` is the time until the next one, if the try has failed.
    fn record(&mut self, key: Self::Key, receipt: Self::Receipt, pause: Option<Duration>);
}

type QueuedMessage<M> = Queued<<M as MessageKind>::Lane, <M as MessageKind>::Key, <M as MessageKind>::Detail>;

type Sending<R> = Pin<Box<dyn Future<Output = SendOutcome<R>> + Send>>;

struct SendOutcome<R> {
    /// None if the message was accepted, or refused for good.
    failure: Option<Failure>,
    receipt: R,
}

pub(crate) async fn send_statuses(
    queue: LeaderContext,
    stop: CancellationToken,
) -> Result<(), ActorProcessingErr> {
    let statuses = Statuses::new(queue.clone()).await?;
    tokio::select! {
        ended = run(statuses, &queue, &stop) => ended,
        never = faults::poll_faults_at(Point::Outbox) => match never {},
    }
}

pub(crate) async fn send_deployments(
    queue: LeaderContext,
    stop: CancellationToken,
) -> Result<(), ActorProcessingErr> {
    run(Deployments::new(queue.clone()).await?, &queue, &stop).await
}

pub(crate) async fn send_notifications(
    queue: LeaderContext,
    stop: CancellationToken,
) -> Result<(), ActorProcessingErr> {
    run(Notifications::new(queue.clone()), &queue, &stop).await
}

async fn run<M: MessageKind>(
    kind: M,
    queue: &LeaderContext,
    stop: &CancellationToken,
) -> Result<(), ActorProcessingErr> {
    let ended = stop.run_until_cancelled(drain(kind, queue)).await;
    // The next leader reports the gauges from now on.
    M::clear_gauges();
    ended.unwrap_or(Ok(()))
}

async fn drain<M: MessageKind>(mut kind: M, queue: &LeaderContext) -> Result<(), ActorProcessingErr> {
    let mut lanes = Lanes::<M::Lane, M::Key>::default();
    let mut tries = JoinSet::<(M::Lane, M::Key, SendOutcome<M::Receipt>)>::new();
    let mut effects = queue.replica.effects();
    let mut tick = tokio::time::interval(queue.options.reconcile);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some(ended) = tries.join_next() => {
                let (lane, key, outcome) = ended?;
                record_try(&mut kind, &mut lanes, lane, key, outcome);
            }
            effect = effects.recv() => match effect {
                Ok((_, effect)) => if !kind.observe(&effect) { continue },
                Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return Err("the store has closed".into()),
            },
            _ = tick.tick() => kind.tick(&queue.replica.state()).await,
        }
        let state = queue.replica.state();
        let now = Instant::now();
        kind.forget_obsolete(&state, &mut lanes);
        let queued = kind.queued(&state, |lane| lanes.is_free(lane, now));
        for message in lanes.take_sendable(queued, now) {
            let lane = message.lane.clone();
            let key = message.key.clone();
            match kind.send(&state, message) {
                Some(sending) => drop(tries.spawn(async move { (lane, key, sending.await) })),
                None => lanes.record_done(&lane, &key),
            }
        }
    }
}

fn record_try<M: MessageKind>(
    kind: &mut M,
    lanes: &mut Lanes<M::Lane, M::Key>,
    lane: M::Lane,
    key: M::Key,
    outcome: SendOutcome<M::Receipt>,
) {
    let Some(failure) = outcome.failure else {
        lanes.record_done(&lane, &key);
        return kind.record(key, outcome.receipt, None);
    };
    let pause = lanes.record_failure(lane, key.clone(), failure, rand::random(), Instant::now());
    kind.record(key, outcome.receipt, Some(pause));
}

/// Shows on the repository's page why messages to its forge wait.
async fn report_delay(queue: &LeaderContext, repo: RepoId, kind: ContactKind, why: &str) {
    let report =
        ReportContact { repo, kind, error: Some(format!("{why}; trying again")), is_of_connection: false };
    if report.should_record(&queue.replica.state(), clock::now())
        && let Err(error) = queue.replica.propose(report.into()).await
    {
        tracing::debug!(%error, ?kind, "failed to record why a message to a forge waits");
    }
}
