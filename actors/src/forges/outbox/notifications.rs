//! Notifications as a kind of message. Each rule or person is a lane, so it sends independently of the others.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::limits::NOTIFICATION_MILLIS;
use domain::{Notification, NotificationId, NotificationTarget};
use metrics::{counter, gauge};
use notify::DeliveredAddresses;
use state_machine::{Effect, ReportNotification, SendResult};

use super::{Failure, Lanes, MessageKind, Queued, QueuedMessage, SendOutcome, Sending, run_details};
use crate::leader::LeaderContext;
use crate::metrics::{NOTIFICATIONS_OLDEST, NOTIFICATIONS_PENDING, NOTIFICATIONS_SENT, age_seconds};

/// Retry period for a mail that some recipients already have. It is shorter than [`NOTIFICATION_MILLIS`],
/// because their later mails wait behind this one, but long enough for greylisting.
const PARTLY_SENT_MILLIS: u64 = 30 * 60 * 1000;

/// All people are one subject in health, because one wrong address is no fault of the cluster.
const PERSONAL_MAIL: &str = "personal mail";

pub(super) struct Notifications {
    queue: LeaderContext,
    /// The target of each rule, to which the backoff of its lane applies.
    targets: HashMap<Arc<str>, NotificationTarget>,
    /// The recipients that already have a notification which is to be tried again.
    reached: HashMap<NotificationId, DeliveredAddresses>,
}

impl Notifications {
    pub(super) fn new(queue: LeaderContext) -> Self {
        Self { queue, targets: HashMap::new(), reached: HashMap::new() }
    }
}

impl MessageKind for Notifications {
    type Lane = Arc<str>;
    type Key = NotificationId;
    type Detail = ();
    type Receipt = DeliveredAddresses;

    fn observe(&mut self, effect: &Effect) -> bool {
        match effect {
            Effect::WakeNotifier => true,
            Effect::NotificationDropped { rule } => {
                count_dropped(&self.queue.replica.state(), rule);
                true
            }
            _ => false,
        }
    }

    async fn tick(&mut self, state: &ClusterState) {
        gauge!(NOTIFICATIONS_PENDING).set(state.notifications.len() as f64);
        gauge!(NOTIFICATIONS_OLDEST)
            .set(age_seconds(state, state.notifications.iter().map(|(_, message)| message.at)));
    }

    fn clear_gauges() {
        gauge!(NOTIFICATIONS_PENDING).set(0.0);
        gauge!(NOTIFICATIONS_OLDEST).set(0.0);
    }

    fn forget_obsolete(&mut self, state: &ClusterState, lanes: &mut Lanes<Arc<str>, NotificationId>) {
        self.reached.retain(|id, _| state.notifications.contains(id));
        lanes.retain_keys(|id| state.notifications.contains(id));
        let exists =
            |rule: &str| rule == PERSONAL_MAIL || state.notification_target(&Arc::from(rule)).is_some();
        self.queue.tasks().retain_subjects(Task::Notifications, exists);
        // A lane that is sending is left for later, because its failure would still be that of the old target.
        let is_outdated = |rule: &Arc<str>, target: &mut NotificationTarget| {
            !lanes.is_sending(rule) && state.notification_target(rule).as_ref() != Some(target)
        };
        let outdated: Vec<_> = self.targets.extract_if(is_outdated).collect();
        for (rule, _) in outdated {
            lanes.reset_backoff(&rule);
            self.queue.tasks().retain_subjects(Task::Notifications, |other| other != &*rule);
        }
    }

    fn queued(&self, state: &ClusterState, is_free: impl Fn(&Arc<str>) -> bool) -> Vec<QueuedMessage<Self>> {
        let queue = |(id, notification): (&NotificationId, &Arc<Notification>)| Queued {
            lane: Arc::clone(&id.rule),
            key: id.clone(),
            subject: format!("{}\0{}\0{}", notification.repo, notification.path, notification.git_ref),
            shared_server: None,
            detail: (),
        };
        state.notifications.iter().filter(|(id, _)| is_free(&id.rule)).map(queue).collect()
    }

    fn send(
        &mut self,
        state: &ClusterState,
        queued: QueuedMessage<Self>,
    ) -> Option<Sending<DeliveredAddresses>> {
        let Queued { lane: rule, key: id, .. } = queued;
        let message = Arc::clone(state.notifications.get(&id)?);
        let target = state.notification_target(&rule)?;
        self.targets.insert(rule, target.clone());
        let reached = self.reached.remove(&id).unwrap_or_default();
        Some(Box::pin(send(self.queue.clone(), id, message, target, reached)))
    }

    fn record(&mut self, id: NotificationId, reached: DeliveredAddresses, pause: Option<Duration>) {
        if pause.is_some() {
            self.reached.insert(id, reached);
        }
    }
}

/// Tries once to send a notification, and records the result in the replicated state.
async fn send(
    queue: LeaderContext,
    id: NotificationId,
    message: Arc<Notification>,
    target: NotificationTarget,
    mut reached: DeliveredAddresses,
) -> SendOutcome<DeliveredAddresses> {
    let max_age = if reached.is_empty() { NOTIFICATION_MILLIS } else { PARTLY_SENT_MILLIS };
    let settings = queue.notify_settings();
    // Nobody has asked for personal mail, so a cluster without a mail server drops it. Each account page says so.
    if settings.mailer.is_none() && domain::person_of_rule(&id.rule).is_some() {
        let result = SendResult::GivenUp("the leader has no mail server".to_owned());
        let dropped = queue.replica.propose(ReportNotification { id, result }.into()).await;
        return SendOutcome {
            failure: dropped.err().map(|_| Failure::Unclear(Duration::ZERO)),
            receipt: reached,
        };
    }
    let details = run_details::read(&queue.replica.state(), &queue.storage, id.run, &message).await;
    let sent = settings.send(&id, &message, details.as_ref(), &target, &mut reached).await;
    let subject = if domain::person_of_rule(&id.rule).is_some() { PERSONAL_MAIL } else { &id.rule };
    // The error may quote addresses and a receiver's answer, which only administrators may read.
    let shown = sent.as_ref().map_err(|_| "it was not delivered; the leader's log says why");
    queue.tasks().record_for(Task::Notifications, subject, &shown);
    let is_recent = {
        let state = queue.replica.state();
        !state.has_passed(message.at.plus_millis(max_age), clock::now().max(state.now))
    };
    let (outcome, result, mut retry_after) = match sent {
        Ok(()) => ("told", SendResult::Sent, None),
        Err(notify::Failure { why, retry_after: Some(wait) }) if is_recent => {
            tracing::info!(rule = &*id.rule, run = %id.run, why, "failed to send a notification; trying again");
            ("again", SendResult::Failed(why), Some(wait))
        }
        Err(notify::Failure { why, .. }) => {
            tracing::warn!(rule = &*id.rule, run = %id.run, why, "failed to send a notification; giving up");
            (
                "never",
                SendResult::GivenUp(format!("gave up on {}#{}: {why}", message.repo, message.number)),
                None,
            )
        }
    };
    count_outcome(&target, outcome);
    if let Err(error) = queue.replica.propose(ReportNotification { id, result }.into()).await {
        tracing::debug!(%error, "failed to record a notification; sending it again");
        retry_after.get_or_insert_default();
    }
    SendOutcome { failure: retry_after.map(Failure::Unclear), receipt: reached }
}

fn count_dropped(state: &ClusterState, rule: &Arc<str>) {
    tracing::warn!(rule = &**rule, "too many pending notifications; dropped the oldest");
    if let Some(target) = state.notification_target(rule) {
        count_outcome(&target, "never");
    }
}

fn count_outcome(target: &NotificationTarget, outcome: &'static str) {
    let channel = match target {
        NotificationTarget::Webhook { .. } => "webhook",
        NotificationTarget::Mail { .. } => "mail",
    };
    counter!(NOTIFICATIONS_SENT, "channel" => channel, "outcome" => outcome).increment(1);
}
