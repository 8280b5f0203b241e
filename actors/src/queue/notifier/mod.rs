//! Sends the pending notifications while this node leads.
//!
//! A message is removed from the replicated state only after it has been sent, so delivery is at least once.
//! Each rule sends independently of the others.

mod lane;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use domain::limits::NOTIFICATION_MILLIS;
use domain::{
    ClusterState, Effect, Notification, NotificationId, NotificationTarget, ReportNotification, SendResult,
};
use metrics::{counter, gauge};
use notify::{DeliveredAddresses, Failure};
use ractor::ActorProcessingErr;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use self::lane::Lane;
use super::QueueContext;
use crate::metrics::{NOTIFICATIONS_OLDEST, NOTIFICATIONS_PENDING, NOTIFICATIONS_SENT, age_seconds};
use expansion::clock;

/// Retry period for a mail that some recipients already have. It is shorter than [`NOTIFICATION_MILLIS`],
/// because their later mails wait behind this one, but long enough for greylisting.
const PARTLY_SENT_MILLIS: u64 = 30 * 60 * 1000;

struct SendOutcome {
    id: NotificationId,
    reached: DeliveredAddresses,
    /// Minimum delay before a retry. None if the message was sent or abandoned.
    retry_after: Option<Duration>,
}

pub(super) async fn run(queue: QueueContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let ended = stop.run_until_cancelled(drain(&queue)).await;
    // The next leader reports these gauges from now on.
    gauge!(NOTIFICATIONS_PENDING).set(0.0);
    gauge!(NOTIFICATIONS_OLDEST).set(0.0);
    ended.unwrap_or(Ok(()))
}

async fn drain(queue: &QueueContext) -> Result<(), ActorProcessingErr> {
    let (mut lanes, mut tries) = (HashMap::<Arc<str>, Lane>::new(), JoinSet::<SendOutcome>::new());
    let mut effects = queue.replica.effects();
    let mut tick = tokio::time::interval(queue.options.reconcile);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some(outcome) = tries.join_next() => record_result(&mut lanes, outcome?),
            effect = effects.recv() => match effect {
                Ok((_, Effect::WakeNotifier)) | Err(RecvError::Lagged(_)) => {}
                Ok((_, Effect::NotificationDropped { rule })) => count_dropped(&queue.replica.state(), &rule),
                Ok(_) => continue,
                Err(RecvError::Closed) => return Err("the store has closed".into()),
            },
            _ = tick.tick() => update_gauges(&queue.replica.state()),
        }
        let (state, now) = (queue.replica.state(), Instant::now());
        lanes.retain(|rule, lane| lane.is_sending() || state.rules.contains(rule));
        for (rule, record) in state.rules.iter() {
            let target = &record.rule.target;
            let lane = lanes.entry(Arc::clone(rule)).or_insert_with(|| Lane::new(target, now));
            if let Some(((id, message), reached)) = lane.take_next(target, state.notifications_of(rule), now)
            {
                tries.spawn(send(queue.clone(), id.clone(), message.clone(), target.clone(), reached));
            }
        }
    }
}

fn record_result(lanes: &mut HashMap<Arc<str>, Lane>, SendOutcome { id, reached, retry_after }: SendOutcome) {
    let Some(lane) = lanes.get_mut(&id.rule) else { return };
    match retry_after {
        Some(delay) => lane.failed(id, reached, delay, rand::random(), Instant::now()),
        None => lane.record_done(Instant::now()),
    }
}

/// Tries once to send a notification, and records the result in the replicated state.
async fn send(
    queue: QueueContext,
    id: NotificationId,
    message: Notification,
    target: NotificationTarget,
    mut reached: DeliveredAddresses,
) -> SendOutcome {
    let max_age = if reached.is_empty() { NOTIFICATION_MILLIS } else { PARTLY_SENT_MILLIS };
    let sent = queue.notify_settings().send(&id, &message, &target, &mut reached).await;
    let is_recent = {
        let state = queue.replica.state();
        !state.has_passed(message.at.plus_millis(max_age), clock::now().max(state.now))
    };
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
    count_outcome(&target, outcome);
    if let Err(error) = queue.replica.propose(ReportNotification { id: id.clone(), result }.into()).await {
        tracing::debug!(%error, "failed to record a notification; sending it again");
        retry_after.get_or_insert_default();
    }
    SendOutcome { id, reached, retry_after }
}

fn count_dropped(state: &ClusterState, rule: &Arc<str>) {
    tracing::warn!(rule = &**rule, "too many pending notifications; dropped the oldest");
    if let Some(record) = state.rules.get(rule) {
        count_outcome(&record.rule.target, "never");
    }
}

fn count_outcome(target: &NotificationTarget, outcome: &'static str) {
    let channel = match target {
        NotificationTarget::Webhook { .. } => "webhook",
        NotificationTarget::Mail { .. } => "mail",
    };
    counter!(NOTIFICATIONS_SENT, "channel" => channel, "outcome" => outcome).increment(1);
}

fn update_gauges(state: &ClusterState) {
    gauge!(NOTIFICATIONS_PENDING).set(state.notifications.len() as f64);
    let firsts = state.rules.iter().filter_map(|(rule, _)| state.notifications_of(rule).next());
    gauge!(NOTIFICATIONS_OLDEST).set(age_seconds(state, firsts.map(|(_, message)| message.at)));
}
