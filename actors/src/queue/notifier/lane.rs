//! Decides which notification of a rule to send next, and when. Kept in the leader's memory. Pure.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use domain::{Notification, NotificationId, NotificationTarget};
use notify::DeliveredAddresses;
use tokio::time::Instant;

use crate::queue::retry::RetryState;

pub(super) type PendingNotification<'a> = (&'a NotificationId, &'a Notification);

/// The sending state of one notification rule. A rule sends one message at a time.
#[derive(Debug)]
pub(super) struct Lane {
    /// The rule's current target. The backoff is reset when the target changes.
    target: NotificationTarget,
    pause: RetryState,
    is_sending: bool,
    /// When each message last failed, and which recipients already have it.
    failed: HashMap<NotificationId, (Instant, DeliveredAddresses)>,
}

impl Lane {
    pub(super) fn new(target: &NotificationTarget, now: Instant) -> Self {
        Self {
            target: target.clone(),
            pause: RetryState::new(now),
            is_sending: false,
            failed: HashMap::new(),
        }
    }

    /// Picks the next message to send from `pending`, which is ordered oldest first. Messages about the same
    /// workflow and ref keep their order. Other messages take turns, so a message that always fails cannot
    /// block them.
    pub(super) fn take_next<'a>(
        &mut self,
        target: &NotificationTarget,
        pending: impl Iterator<Item = PendingNotification<'a>>,
        now: Instant,
    ) -> Option<(PendingNotification<'a>, DeliveredAddresses)> {
        if self.is_sending {
            return None;
        }
        if self.target != *target {
            (self.target, self.pause) = (target.clone(), RetryState::new(now));
        }
        if self.pause.until > now {
            return None;
        }
        let mut subjects = HashSet::new();
        let firsts: Vec<_> =
            pending.filter(|&(_, one)| subjects.insert((&one.repo, &one.path, &one.git_ref))).collect();
        self.failed.retain(|id, _| firsts.iter().any(|(first, _)| *first == id));
        let next = firsts.into_iter().min_by_key(|(id, _)| self.failed.get(id).map(|(at, _)| *at))?;
        self.is_sending = true;
        Some((next, self.failed.remove(next.0).map(|(_, reached)| reached).unwrap_or_default()))
    }

    pub(super) fn is_sending(&self) -> bool {
        self.is_sending
    }

    /// Records that the message was accepted or abandoned, and resets the backoff.
    pub(super) fn record_done(&mut self, now: Instant) {
        (self.is_sending, self.pause) = (false, RetryState::new(now));
    }

    /// Records a failed send and starts the backoff. `retry_after` is the minimum delay that the receiver
    /// asked for. `jitter` is between 0 and 1.
    pub(super) fn failed(
        &mut self,
        id: NotificationId,
        reached: DeliveredAddresses,
        retry_after: Duration,
        jitter: f64,
        now: Instant,
    ) {
        self.is_sending = false;
        self.pause.until = now + self.pause.next_delay(jitter).max(retry_after);
        self.pause.failures += 1;
        self.failed.insert(id, (now, reached));
    }
}
