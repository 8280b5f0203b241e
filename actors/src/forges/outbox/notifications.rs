//! Notifications as a kind of message: webhooks and mails about runs.
//!
//! A notification belongs to a *rule*, which says who is told of which failures and recoveries. The receiver
//! is the rule's *target*. Mail to a single person has a rule name too. Each rule is a *lane*: it sends its
//! messages one at a time, independently of the others.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::limits::NOTIFICATION_MILLIS;
use domain::{Notification, NotificationId, NotificationTarget, Timestamp};
use metrics::{counter, gauge};
use notify::DeliveredAddresses;
use state_machine::{Effect, ReportNotification, SendResult};

use super::{Failure, Lanes, MessageKind, Queued, QueuedMessage, SendOutcome, Sending, run_details};
use crate::leader::LeaderContext;
use crate::metrics::{
    NOTIFICATIONS_OLDEST, NOTIFICATIONS_PENDING, NOTIFICATIONS_SENT, SENT_ACCEPTED, SENT_GIVEN_UP,
    SENT_TO_RETRY, age_seconds,
};

/// How long a mail is retried if some of its recipients already have it. Their later mails wait behind this
/// one, so the time is shorter than [`NOTIFICATION_MILLIS`]. It is still long enough for greylisting.
const PARTLY_SENT_MILLIS: u64 = 30 * 60 * 1000;

/// The name under which the health checks list all mail to single people. One wrong address is no fault of
/// the cluster.
const PERSONAL_MAIL: &str = "personal mail";

pub(super) struct Notifications {
    leader: LeaderContext,
    /// The target to which each rule last sent. When a rule gets another target, its lane's backoff is reset.
    targets: HashMap<Arc<str>, NotificationTarget>,
    /// For each notification that is to be tried again: the recipients that already have it.
    reached: HashMap<NotificationId, DeliveredAddresses>,
}

impl Notifications {
    pub(super) fn new(leader: LeaderContext) -> Self {
        Self { leader, targets: HashMap::new(), reached: HashMap::new() }
    }

    /// Forgets the backoff and the failures of the rules whose target has changed.
    fn reset_changed_rules(&mut self, state: &ClusterState, lanes: &mut Lanes<Arc<str>, NotificationId>) {
        // A lane that is sending is left for later, because its failure would still be that of the old
        // target.
        let has_changed = |rule: &Arc<str>, target: &mut NotificationTarget| {
            !lanes.is_sending(rule) && state.notification_target(rule).as_ref() != Some(target)
        };
        let changed: Vec<_> = self.targets.extract_if(has_changed).collect();

        for (rule, _) in changed {
            lanes.reset_backoff(&rule);
            self.leader.tasks().retain_subjects(Task::Notifications, |other| other != &*rule);
        }
    }
}

impl MessageKind for Notifications {
    /// The name of the rule.
    type Lane = Arc<str>;
    type Key = NotificationId;
    type Detail = ();
    type Receipt = DeliveredAddresses;

    fn observe(&mut self, effect: &Effect) -> bool {
        match effect {
            Effect::WakeNotifier => true,
            Effect::NotificationDropped { rule } => {
                count_dropped(&self.leader.replica.state(), rule);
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
        self.leader.tasks().retain_subjects(Task::Notifications, exists);

        self.reset_changed_rules(state, lanes);
    }

    fn queued(&self, state: &ClusterState, is_free: impl Fn(&Arc<str>) -> bool) -> Vec<QueuedMessage<Self>> {
        let to_queued = |(id, notification): (&NotificationId, &Arc<Notification>)| Queued {
            lane: Arc::clone(&id.rule),
            key: id.clone(),
            // The messages about one workflow on one ref keep their order.
            subject: format!("{}\0{}\0{}", notification.repo, notification.path, notification.git_ref),
            shared_server: None,
            detail: (),
        };
        state.notifications.iter().filter(|(id, _)| is_free(&id.rule)).map(to_queued).collect()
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
        Some(Box::pin(send(self.leader.clone(), id, message, target, reached)))
    }

    fn record(&mut self, id: NotificationId, reached: DeliveredAddresses, pause: Option<Duration>) {
        if pause.is_some() {
            self.reached.insert(id, reached);
        }
    }
}

/// Tries once to send a notification, and records the result in the replicated state.
async fn send(
    leader: LeaderContext,
    id: NotificationId,
    message: Arc<Notification>,
    target: NotificationTarget,
    mut reached: DeliveredAddresses,
) -> SendOutcome<DeliveredAddresses> {
    let retry_millis = if reached.is_empty() { NOTIFICATION_MILLIS } else { PARTLY_SENT_MILLIS };
    let settings = leader.notify_settings();
    let is_personal = domain::person_of_rule(&id.rule).is_some();

    // Unlike the mail of a rule, personal mail arises without any operator asking for it. So a missing mail
    // server is no fault, and the mail is dropped. The account page of each person says so.
    if is_personal && settings.mailer.get().is_none() {
        let result = SendResult::GivenUp("the leader has no mail server".to_owned());
        let recorded = leader.replica.propose(ReportNotification { id, result }.into()).await;
        let failure = recorded.is_err().then_some(Failure::Unclear(Duration::ZERO));
        return SendOutcome { failure, receipt: reached };
    }

    let details = run_details::read(&leader.replica.state(), &leader.storage, id.run, &message).await;
    let sent = settings.send(&id, &message, &details, &target, &mut reached).await;

    // The error may quote addresses and a receiver's answer, which only administrators may read.
    let health_result = sent.as_ref().map_err(|_| "it was not delivered; the leader's log says why");
    let health_subject = if is_personal { PERSONAL_MAIL } else { &id.rule };
    leader.tasks().record_for(Task::Notifications, health_subject, &health_result);

    let may_retry = !has_passed(&leader.replica.state(), message.at.plus_millis(retry_millis));
    let mut retry_after = None;
    let result = match sent {
        Ok(()) => {
            count_outcome(&target, SENT_ACCEPTED);
            SendResult::Sent
        }
        Err(notify::Failure { why, retry_after: Some(wait) }) if may_retry => {
            tracing::info!(rule = &*id.rule, run = %id.run, why, "failed to send a notification; trying again");
            count_outcome(&target, SENT_TO_RETRY);
            retry_after = Some(wait);
            SendResult::Failed(why)
        }
        Err(notify::Failure { why, .. }) => {
            tracing::warn!(rule = &*id.rule, run = %id.run, why, "failed to send a notification; giving up");
            count_outcome(&target, SENT_GIVEN_UP);
            SendResult::GivenUp(format!("gave up on {}#{}: {why}", message.repo, message.number))
        }
    };

    if let Err(error) = leader.replica.propose(ReportNotification { id, result }.into()).await {
        tracing::debug!(%error, "failed to record a notification; sending it again");
        retry_after = retry_after.or(Some(Duration::ZERO));
    }
    SendOutcome { failure: retry_after.map(Failure::Unclear), receipt: reached }
}

fn has_passed(state: &ClusterState, deadline: Timestamp) -> bool {
    state.has_passed(deadline, clock::now().max(state.now))
}

fn count_dropped(state: &ClusterState, rule: &Arc<str>) {
    tracing::warn!(rule = &**rule, "too many pending notifications; dropped the oldest");
    if let Some(target) = state.notification_target(rule) {
        count_outcome(&target, SENT_GIVEN_UP);
    }
}

fn count_outcome(target: &NotificationTarget, outcome: &'static str) {
    let channel = match target {
        NotificationTarget::Webhook { .. } => "webhook",
        NotificationTarget::Mail { .. } => "mail",
    };
    counter!(NOTIFICATIONS_SENT, "channel" => channel, "outcome" => outcome).increment(1);
}
