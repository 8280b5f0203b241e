//! Sends the messages that wait in the replicated state to other servers.
//!
//! There are three kinds of message: commit statuses, deployments and notifications. Each kind has a task of
//! its own, and all three run the loop in [`send_continuously`]. A [`MessageKind`] says what waits and how to
//! send it. [`Lanes`] decides when, so that a slow receiver delays neither builds nor other receivers. A
//! *lane* holds the messages for one receiver, which are sent one at a time.
//!
//! A message leaves the state only after it has been sent, so delivery is at least once.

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
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::deployments::Deployments;
use self::lanes::{Failure, Lanes, Queued};
use self::notifications::Notifications;
use self::statuses::Statuses;
use crate::leader::LeaderContext;
use crate::wakeups::ticker;

/// Retry delay for a repository whose token cannot be decrypted. An operator has to fix the key file first.
const SEALED_TOKEN_DELAY: Duration = Duration::from_secs(60);

/// A kind of message, with what the leader remembers about it between two tries.
trait MessageKind: 'static {
    /// Identifies a receiver. The messages of a lane are sent one at a time.
    type Lane: Clone + Eq + Hash + Send + 'static;
    /// The messages with the same key share their backoff.
    type Key: Clone + Eq + Hash + Send + 'static;
    /// What [`Self::send`] needs beyond the lane and the key.
    type Detail;
    /// The result of a try, for [`Self::record`].
    type Receipt: Send + 'static;

    /// Takes note of an effect. Returns whether a message may have become ready.
    fn observe(&mut self, effect: &Effect) -> bool;

    /// Runs regularly, whether or not messages wait.
    async fn tick(&mut self, _state: &ClusterState) {}

    /// Sets this kind's gauges to zero, when its task ends.
    fn clear_gauges() {}

    /// Drops what this kind and the lanes remember about messages and receivers that are gone.
    fn forget_obsolete(&mut self, state: &ClusterState, lanes: &mut Lanes<Self::Lane, Self::Key>);

    /// Lists the messages of the lanes that are free, oldest first.
    fn queued(&self, state: &ClusterState, is_free: impl Fn(&Self::Lane) -> bool)
    -> Vec<QueuedMessage<Self>>;

    /// Returns the work that tries once to send a message, and removes it from the state unless it is to be
    /// tried again. None if there is nothing to send after all.
    fn send(&mut self, state: &ClusterState, message: QueuedMessage<Self>) -> Option<Sending<Self::Receipt>>;

    /// Takes note of a try. `pause` is the time until the next one, if the try has failed.
    fn record(&mut self, key: Self::Key, receipt: Self::Receipt, pause: Option<Duration>);
}

type QueuedMessage<M> = Queued<<M as MessageKind>::Lane, <M as MessageKind>::Key, <M as MessageKind>::Detail>;

/// One try to send a message.
type Sending<R> = Pin<Box<dyn Future<Output = SendOutcome<R>> + Send>>;

struct SendOutcome<R> {
    /// None if the message was accepted, or refused for good.
    failure: Option<Failure>,
    receipt: R,
}

struct EndedTry<M: MessageKind> {
    lane: M::Lane,
    key: M::Key,
    outcome: SendOutcome<M::Receipt>,
}

pub(crate) async fn send_statuses(
    leader: LeaderContext,
    stop: CancellationToken,
) -> Result<(), ActorProcessingErr> {
    let statuses = Statuses::new(leader.clone()).await?;
    tokio::select! {
        ended = run(statuses, &leader, &stop) => ended,
        never = faults::poll_faults_at(Point::Outbox) => match never {},
    }
}

pub(crate) async fn send_deployments(
    leader: LeaderContext,
    stop: CancellationToken,
) -> Result<(), ActorProcessingErr> {
    run(Deployments::new(leader.clone()).await?, &leader, &stop).await
}

pub(crate) async fn send_notifications(
    leader: LeaderContext,
    stop: CancellationToken,
) -> Result<(), ActorProcessingErr> {
    run(Notifications::new(leader.clone()), &leader, &stop).await
}

async fn run<M: MessageKind>(
    kind: M,
    leader: &LeaderContext,
    stop: &CancellationToken,
) -> Result<(), ActorProcessingErr> {
    let ended = stop.run_until_cancelled(send_continuously(kind, leader)).await;
    // The next leader reports the gauges from now on.
    M::clear_gauges();
    ended.unwrap_or(Ok(()))
}

async fn send_continuously<M: MessageKind>(
    mut kind: M,
    leader: &LeaderContext,
) -> Result<(), ActorProcessingErr> {
    let mut lanes = Lanes::<M::Lane, M::Key>::default();
    let mut tries = JoinSet::<EndedTry<M>>::new();
    let mut effects = leader.replica.effects();
    let mut ticker = ticker(leader.options.reconcile);

    loop {
        tokio::select! {
            Some(ended) = tries.join_next() => record_try(&mut kind, &mut lanes, ended?),
            effect = effects.recv() => match effect {
                Ok((_, effect)) => if !kind.observe(&effect) { continue },
                Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return Err("the store has closed".into()),
            },
            _ = ticker.tick() => kind.tick(&leader.replica.state()).await,
        }

        let state = leader.replica.state();
        let now = Instant::now();
        kind.forget_obsolete(&state, &mut lanes);

        let queued = kind.queued(&state, |lane| lanes.is_free(lane, now));
        for message in lanes.take_sendable(queued, now) {
            let lane = message.lane.clone();
            let key = message.key.clone();
            match kind.send(&state, message) {
                Some(sending) => {
                    tries.spawn(async move { EndedTry { lane, key, outcome: sending.await } });
                }
                None => lanes.record_done(&lane, &key),
            }
        }
    }
}

fn record_try<M: MessageKind>(kind: &mut M, lanes: &mut Lanes<M::Lane, M::Key>, ended: EndedTry<M>) {
    let EndedTry { lane, key, outcome } = ended;

    let pause = match outcome.failure {
        Some(failure) => {
            let jitter = rand::random();
            Some(lanes.record_failure(lane, key.clone(), failure, jitter, Instant::now()))
        }
        None => {
            lanes.record_done(&lane, &key);
            None
        }
    };
    kind.record(key, outcome.receipt, pause);
}

/// Shows on the repository's page why messages to its forge wait.
async fn report_delay(leader: &LeaderContext, repo: RepoId, kind: ContactKind, why: &str) {
    let error = Some(format!("{why}; trying again"));
    let report = ReportContact { repo, kind, error, is_of_connection: false };
    if !report.should_record(&leader.replica.state(), clock::now()) {
        return;
    }

    if let Err(error) = leader.replica.propose(report.into()).await {
        tracing::debug!(%error, ?kind, "failed to record why a message to a forge waits");
    }
}
