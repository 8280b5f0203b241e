//! Sends the pending notifications while this node leads.
//!
//! A message leaves the state only after its receiver has answered, so it arrives at least once. No rule waits
//! for another. Must not depend on what a message says, or on how it is sent.

mod lane;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use domain::limits::NOTIFICATION_MILLIS;
use domain::{ClusterState, Effect, Notification, NotificationId, ReportNotification, SendResult, Target};
use metrics::{counter, gauge};
use notify::{Failure, Reached};
use ractor::ActorProcessingErr;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use self::lane::Lane;
use super::Shared;
use crate::clock;
use crate::metrics::{NOTIFICATIONS_OLDEST, NOTIFICATIONS_PENDING, NOTIFICATIONS_SENT, age_seconds};

/// Replaces [`NOTIFICATION_MILLIS`] for a mail that some addresses already have, because their next mails wait
/// behind it. Long enough for greylisting.
const PARTLY_SENT_MILLIS: u64 = 30 * 60 * 1000;

struct Tried {
    id: NotificationId,
    reached: Reached,
    /// None if the message has left the state.
    retry_after: Option<Duration>,
}

pub(super) async fn run(shared: Shared, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let ended = stop.run_until_cancelled(drain(&shared)).await;
    // From now on, the new leader's figures count.
    gauge!(NOTIFICATIONS_PENDING).set(0.0);
    gauge!(NOTIFICATIONS_OLDEST).set(0.0);
    ended.unwrap_or(Ok(()))
}

async fn drain(shared: &Shared) -> Result<(), ActorProcessingErr> {
    let (mut lanes, mut tries) = (HashMap::<Arc<str>, Lane>::new(), JoinSet::<Tried>::new());
    let mut effects = shared.replica.effects();
    let mut tick = tokio::time::interval(shared.options.reconcile);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some(tried) = tries.join_next() => settle(&mut lanes, tried?),
            effect = effects.recv() => match effect {
                Ok((_, Effect::WakeNotifier)) | Err(RecvError::Lagged(_)) => {}
                Ok((_, Effect::NotificationDropped { rule })) => count_dropped(&shared.replica.state(), &rule),
                Ok(_) => continue,
                Err(RecvError::Closed) => return Err("the store has closed".into()),
            },
            _ = tick.tick() => measure(&shared.replica.state()),
        }
        let (state, now) = (shared.replica.state(), Instant::now());
        lanes.retain(|rule, lane| lane.is_sending() || state.rules.contains(rule));
        for (rule, record) in state.rules.iter() {
            let target = &record.rule.target;
            let lane = lanes.entry(Arc::clone(rule)).or_insert_with(|| Lane::new(target, now));
            if let Some(((id, message), reached)) = lane.take(target, state.notifications_of(rule), now) {
                tries.spawn(send(shared.clone(), (id.clone(), message.clone()), target.clone(), reached));
            }
        }
    }
}

fn settle(lanes: &mut HashMap<Arc<str>, Lane>, Tried { id, reached, retry_after }: Tried) {
    let Some(lane) = lanes.get_mut(&id.rule) else { return };
    match retry_after {
        Some(asked) => lane.failed((id, reached), asked, rand::random(), Instant::now()),
        None => lane.done(Instant::now()),
    }
}

/// Tries one message, and records the result in the state.
async fn send(
    shared: Shared,
    (id, message): (NotificationId, Notification),
    target: Target,
    mut reached: Reached,
) -> Tried {
    let max_age = if reached.is_empty() { NOTIFICATION_MILLIS } else { PARTLY_SENT_MILLIS };
    let sent = shared.outbox().send((&id, &message), &target, &mut reached).await;
    let is_recent = clock::now().max(shared.replica.state().now).millis_since(message.at) < max_age;
    let (outcome, result, mut retry_after) = match sent {
        Ok(()) => ("told", SendResult::Sent, None),
        Err(Failure { why, retry_after: Some(wait) }) if is_recent => {
            tracing::info!(rule = &*id.rule, run = %id.run, why, "failed to send a notification; trying again");
            ("again", SendResult::Failed(why), Some(wait))
        }
        Err(Failure { why, .. }) => {
            tracing::warn!(rule = &*id.rule, run = %id.run, why, "failed to send a notification; giving up");
            (
                "never",
                SendResult::GivenUp(format!("gave up on {}#{}: {why}", message.repo, message.number)),
                None,
            )
        }
    };
    count(&target, outcome);
    if let Err(error) = shared.replica.propose(ReportNotification { id: id.clone(), result }.into()).await {
        tracing::debug!(%error, "failed to record a notification; sending it again");
        retry_after.get_or_insert_default();
    }
    Tried { id, reached, retry_after }
}

fn count_dropped(state: &ClusterState, rule: &Arc<str>) {
    tracing::warn!(rule = &**rule, "too many pending notifications; dropped the oldest");
    if let Some(record) = state.rules.get(rule) {
        count(&record.rule.target, "never");
    }
}

fn count(target: &Target, outcome: &'static str) {
    let channel = match target {
        Target::Webhook { .. } => "webhook",
        Target::Mail { .. } => "mail",
    };
    counter!(NOTIFICATIONS_SENT, "channel" => channel, "outcome" => outcome).increment(1);
}

fn measure(state: &ClusterState) {
    gauge!(NOTIFICATIONS_PENDING).set(state.notifications.len() as f64);
    let firsts = state.rules.iter().filter_map(|(rule, _)| state.notifications_of(rule).next());
    gauge!(NOTIFICATIONS_OLDEST).set(age_seconds(state, firsts.map(|(_, message)| message.at)));
}
