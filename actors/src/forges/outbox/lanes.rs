//! Decides which of the outbox's messages to send now. Pure.
//!
//! Messages are grouped in four ways. For a commit status, for example:
//!
//! | group | for a status | rule |
//! |---|---|---|
//! | lane | the repository | sends one message at a time, and pauses after a failure |
//! | subject | the commit | its messages keep their order |
//! | key | the run | pauses after a failure that may be its own |
//! | shared server | the forge | gets only a few requests at a time |
//!
//! All of this is kept in the leader's memory, and is lost when the leader changes.

use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::time::Duration;

use common::Backoff;
use tokio::time::Instant;

pub const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));
/// Maximum concurrent requests to all shared servers.
pub const MAX_REQUESTS: usize = 32;
/// Maximum concurrent requests to one shared server, so that a server that hangs leaves room for the others.
pub const MAX_REQUESTS_PER_SERVER: usize = 4;

/// A message that waits to be sent.
#[derive(Debug, Clone)]
pub struct Queued<L, K, D> {
    pub lane: L,
    /// The messages with the same key share their backoff.
    pub key: K,
    /// The messages of a lane with the same subject keep their order, because the receiver shows the last
    /// one.
    pub subject: String,
    /// The server, if many lanes may share it. Only such messages count against the limits on requests.
    pub shared_server: Option<String>,
    pub detail: D,
}

/// How a try failed. A duration is the least delay before the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The cause may concern only this message, so its key gets a backoff of its own.
    /// The lane pauses too, but repeated failures of one key do not lengthen that pause.
    Message,
    /// The receiver did not answer, or asked for a pause. The whole lane waits.
    Receiver(Duration),
    /// The cause may be the message or the receiver. The whole lane waits, and then its other subjects go
    /// first. So a message that always fails cannot block them.
    Unclear(Duration),
}

#[derive(Debug)]
pub struct Pause {
    failures: u32,
    until: Instant,
}

impl Pause {
    fn new(now: Instant) -> Self {
        Self { failures: 0, until: now }
    }

    fn is_over(&self, now: Instant) -> bool {
        self.until <= now
    }

    /// Starts the pause that follows the failures so far, and returns its length.
    fn start(&mut self, at_least: Duration, jitter: f64, now: Instant) -> Duration {
        // Jitter leaves between half and all of the backoff.
        let share = 0.5 + jitter.clamp(0.0, 1.0) / 2.0;
        let length = BACKOFF.delay(self.failures).mul_f64(share).max(at_least);

        self.until = now + length;
        length
    }
}

/// Tracks the messages in flight, and the backoff of each lane `L` and each key `K`.
#[derive(Debug)]
pub struct Lanes<L, K> {
    /// The lanes that are sending, with their shared servers.
    in_flight: HashMap<L, Option<String>>,
    lane_pauses: HashMap<L, Pause>,
    pub key_pauses: HashMap<K, Pause>,
    /// When each key last had a [`Failure::Unclear`]. The later that was, the later its turn comes.
    unclear_failures: HashMap<K, Instant>,
}

impl<L, K> Default for Lanes<L, K> {
    fn default() -> Self {
        Self {
            in_flight: HashMap::new(),
            lane_pauses: HashMap::new(),
            key_pauses: HashMap::new(),
            unclear_failures: HashMap::new(),
        }
    }
}

impl<L: Clone + Eq + Hash, K: Eq + Hash> Lanes<L, K> {
    pub(super) fn is_sending(&self, lane: &L) -> bool {
        self.in_flight.contains_key(lane)
    }

    /// Whether a lane is neither sending nor paused.
    pub(super) fn is_free(&self, lane: &L, now: Instant) -> bool {
        !self.is_sending(lane) && self.lane_pauses.get(lane).is_none_or(|pause| pause.is_over(now))
    }

    /// Selects the messages to send now from `queued`, which is ordered oldest first, and marks them as in
    /// flight.
    pub fn take_sendable<D>(
        &mut self,
        queued: impl IntoIterator<Item = Queued<L, K, D>>,
        now: Instant,
    ) -> Vec<Queued<L, K, D>> {
        // Only the oldest message of each subject is a candidate.
        let mut seen_subjects = HashSet::new();
        let mut candidates = Vec::new();
        for message in queued {
            let is_oldest = seen_subjects.insert((message.lane.clone(), message.subject.clone()));
            if is_oldest && self.key_pauses.get(&message.key).is_none_or(|pause| pause.is_over(now)) {
                candidates.push(message);
            }
        }

        // Keys without an unclear failure go first. The sort is stable, so they keep their order.
        candidates.sort_by_key(|message| self.unclear_failures.get(&message.key).copied());

        let mut taken = Vec::new();
        for message in candidates {
            let server = message.shared_server.as_deref();
            if self.is_free(&message.lane, now) && server.is_none_or(|server| self.has_room_for(server)) {
                self.in_flight.insert(message.lane.clone(), message.shared_server.clone());
                taken.push(message);
            }
        }
        taken
    }

    fn has_room_for(&self, server: &str) -> bool {
        let requests = self.in_flight.values().flatten();
        let to_server = requests.clone().filter(|other| *other == server);
        requests.count() < MAX_REQUESTS && to_server.count() < MAX_REQUESTS_PER_SERVER
    }

    /// Records that a message was accepted or refused for good, and resets the backoff.
    pub fn record_done(&mut self, lane: &L, key: &K) {
        self.in_flight.remove(lane);
        self.reset_backoff(lane);
        self.key_pauses.remove(key);
        self.unclear_failures.remove(key);
    }

    /// Records a failed try, starts the backoff and returns the delay. `jitter` is between 0 and 1, and
    /// spreads retries over time.
    pub fn record_failure(
        &mut self,
        lane: L,
        key: K,
        failure: Failure,
        jitter: f64,
        now: Instant,
    ) -> Duration {
        self.in_flight.remove(&lane);
        let lane_pause = self.lane_pauses.entry(lane).or_insert_with(|| Pause::new(now));

        // Choose the pause that grows with this failure.
        let (pause, at_least) = match failure {
            Failure::Receiver(at_least) => (lane_pause, at_least),
            Failure::Unclear(at_least) => {
                self.unclear_failures.insert(key, now);
                (lane_pause, at_least)
            }
            Failure::Message => {
                let key_pause = self.key_pauses.entry(key).or_insert_with(|| Pause::new(now));
                lane_pause.start(Duration::ZERO, jitter, now);
                // Count only a key's first failure against the lane, so that one failing message cannot keep
                // increasing the backoff for the others.
                if key_pause.failures == 0 {
                    lane_pause.failures += 1;
                }
                (key_pause, Duration::ZERO)
            }
        };

        let length = pause.start(at_least, jitter, now);
        pause.failures += 1;
        length
    }

    pub(super) fn reset_backoff(&mut self, lane: &L) {
        self.lane_pauses.remove(lane);
    }

    /// Drops the backoff of the keys that have no messages left to send.
    pub fn retain_keys(&mut self, has_messages: impl Fn(&K) -> bool) {
        self.key_pauses.retain(|key, _| has_messages(key));
        self.unclear_failures.retain(|key, _| has_messages(key));
    }
}
