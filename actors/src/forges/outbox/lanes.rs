//! Decides which messages to send now: one at a time in each lane, a few at a time to a shared server, and with
//! backoff after failures. This state is kept in the leader's memory and is lost when the leader changes. Pure.

use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::time::Duration;

use common::Backoff;
use tokio::time::Instant;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));
/// Maximum concurrent requests to all shared servers.
const MAX_REQUESTS: usize = 32;
/// Maximum concurrent requests to one shared server, so that a server that hangs leaves room for the others.
const MAX_REQUESTS_PER_SERVER: usize = 4;

/// A message that waits to be sent.
#[derive(Debug, Clone)]
pub(super) struct Queued<L, K, D> {
    pub(super) lane: L,
    /// The messages with the same key share their backoff.
    pub(super) key: K,
    /// The messages of a lane with the same subject keep their order, because the receiver shows the last one.
    pub(super) subject: String,
    /// The server, if many lanes may share it. Only such messages count against the limits on requests.
    pub(super) shared_server: Option<String>,
    pub(super) detail: D,
}

/// How a try failed. A duration is the least delay before the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Failure {
    /// The cause may concern only this message, so mainly its subject waits.
    Message,
    /// The receiver did not answer, or asked for a pause. The whole lane waits.
    Receiver(Duration),
    /// The cause may be either. The whole lane waits, and then its other subjects go first. So a message that always
    /// fails cannot block them.
    Unclear(Duration),
}

#[derive(Debug)]
struct Pause {
    failures: u32,
    until: Instant,
}

impl Pause {
    fn new(now: Instant) -> Self {
        Self { failures: 0, until: now }
    }

    /// Starts the pause that follows the failures so far, and returns its length.
    fn start(&mut self, at_least: Duration, jitter: f64, now: Instant) -> Duration {
        let length = BACKOFF.delay(self.failures).mul_f64(0.5 + jitter.clamp(0.0, 1.0) / 2.0).max(at_least);
        self.until = now + length;
        length
    }
}

/// Tracks the messages in flight, and the backoff of each lane `L` and each key `K`.
#[derive(Debug)]
pub(super) struct Lanes<L, K> {
    /// The lanes that are sending, with their shared servers.
    in_flight: HashMap<L, Option<String>>,
    lane_pauses: HashMap<L, Pause>,
    key_pauses: HashMap<K, Pause>,
    /// When each key last went behind the others of its lane.
    set_back: HashMap<K, Instant>,
}

impl<L, K> Default for Lanes<L, K> {
    fn default() -> Self {
        Self {
            in_flight: HashMap::new(),
            lane_pauses: HashMap::new(),
            key_pauses: HashMap::new(),
            set_back: HashMap::new(),
        }
    }
}

impl<L: Clone + Eq + Hash, K: Eq + Hash> Lanes<L, K> {
    pub(super) fn is_sending(&self, lane: &L) -> bool {
        self.in_flight.contains_key(lane)
    }

    /// Whether a lane is neither sending nor paused.
    pub(super) fn is_free(&self, lane: &L, now: Instant) -> bool {
        !self.is_sending(lane) && self.lane_pauses.get(lane).is_none_or(|pause| pause.until <= now)
    }

    /// Selects the messages to send now from `queued`, which is ordered oldest first, and marks them as in flight.
    pub(super) fn take_sendable<D>(
        &mut self,
        queued: impl IntoIterator<Item = Queued<L, K, D>>,
        now: Instant,
    ) -> Vec<Queued<L, K, D>> {
        let mut subjects = HashSet::new();
        let mut ready: Vec<_> = queued
            .into_iter()
            .filter(|message| subjects.insert((message.lane.clone(), message.subject.clone())))
            .filter(|first| self.key_pauses.get(&first.key).is_none_or(|pause| pause.until <= now))
            .collect();
        ready.sort_by_key(|message| self.set_back.get(&message.key).copied());
        let mut taken = Vec::new();
        for message in ready {
            let has_room = |server: &str| self.has_room_for(server);
            if self.is_free(&message.lane, now) && message.shared_server.as_deref().is_none_or(has_room) {
                self.in_flight.insert(message.lane.clone(), message.shared_server.clone());
                taken.push(message);
            }
        }
        taken
    }

    fn has_room_for(&self, server: &str) -> bool {
        let servers = || self.in_flight.values().flatten();
        servers().count() < MAX_REQUESTS
            && servers().filter(|other| *other == server).count() < MAX_REQUESTS_PER_SERVER
    }

    /// Records that a message was accepted or refused for good, and resets the backoff.
    pub(super) fn record_done(&mut self, lane: &L, key: &K) {
        self.in_flight.remove(lane);
        self.reset_backoff(lane);
        self.key_pauses.remove(key);
        self.set_back.remove(key);
    }

    /// Records a failed try, starts the backoff and returns the delay. `jitter` is between 0 and 1, and spreads
    /// retries over time.
    pub(super) fn record_failure(
        &mut self,
        lane: L,
        key: K,
        failure: Failure,
        jitter: f64,
        now: Instant,
    ) -> Duration {
        self.in_flight.remove(&lane);
        let lane_pause = self.lane_pauses.entry(lane).or_insert_with(|| Pause::new(now));
        let (pause, at_least) = match failure {
            Failure::Receiver(at_least) => (lane_pause, at_least),
            Failure::Unclear(at_least) => {
                self.set_back.insert(key, now);
                (lane_pause, at_least)
            }
            Failure::Message => {
                let key_pause = self.key_pauses.entry(key).or_insert_with(|| Pause::new(now));
                lane_pause.start(Duration::ZERO, jitter, now);
                // Count only a key's first failure against the lane, so that one failing message cannot keep
                // increasing the backoff for the others.
                lane_pause.failures += u32::from(key_pause.failures == 0);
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
    pub(super) fn retain_keys(&mut self, has_messages: impl Fn(&K) -> bool) {
        self.key_pauses.retain(|key, _| has_messages(key));
        self.set_back.retain(|key, _| has_messages(key));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A commit status, whose lane is a repository and whose key is a run.
    type Status = Queued<u128, u128, ()>;

    fn waiting(run: u128, repo: u128, server: &str) -> Status {
        Queued {
            lane: repo,
            key: run,
            subject: run.to_string(),
            shared_server: Some(server.to_owned()),
            detail: (),
        }
    }

    fn runs(taken: &[Status]) -> Vec<u128> {
        taken.iter().map(|one| one.key).collect()
    }

    #[test]
    fn statuses_of_one_repository_are_sent_one_at_a_time() {
        let mut lanes = Lanes::default();
        let now = Instant::now();
        let all = [waiting(1, 1, "a"), waiting(2, 1, "a"), waiting(3, 2, "a")];
        assert_eq!(runs(&lanes.take_sendable(all.clone(), now)), [1, 3]);
        assert_eq!(runs(&lanes.take_sendable(all.clone(), now)), [] as [u128; 0]);
        lanes.record_done(&1, &1);
        assert_eq!(runs(&lanes.take_sendable(all[1..].to_vec(), now)), [2]);
    }

    #[test]
    fn server_that_hangs_does_not_block_others() {
        let mut lanes = Lanes::default();
        let now = Instant::now();
        let hanging = (0..100).map(|n| waiting(n, n, "hangs"));
        assert_eq!(lanes.take_sendable(hanging.clone(), now).len(), MAX_REQUESTS_PER_SERVER);
        let all = hanging.chain([waiting(500, 500, "answers")]);
        assert_eq!(runs(&lanes.take_sendable(all, now)), [500]);
        let many = (1000..2000).map(|n| waiting(n, n, &n.to_string()));
        assert_eq!(lanes.take_sendable(many, now).len(), MAX_REQUESTS - MAX_REQUESTS_PER_SERVER - 1);
    }

    #[test]
    fn pauses_grow_to_minutes_and_are_never_shorter_than_asked() {
        let mut lanes = Lanes::default();
        let now = Instant::now();
        let one = || [waiting(1, 1, "a")];
        let seconds = |seconds| Duration::from_secs(seconds);
        let failed = |lanes: &mut Lanes<_, _>, retry_after, jitter| {
            lanes.record_failure(1, 1, Failure::Receiver(seconds(retry_after)), jitter, now)
        };
        assert_eq!(failed(&mut lanes, 0, 1.0), seconds(1));
        assert_eq!(failed(&mut lanes, 0, 0.0), seconds(1));
        assert_eq!(failed(&mut lanes, 0, 1.0), seconds(4));
        assert_eq!(failed(&mut lanes, 60, 1.0), seconds(60));
        assert!(lanes.take_sendable(one(), now + seconds(59)).is_empty());
        assert_eq!(lanes.take_sendable(one(), now + seconds(60)).len(), 1);
        for _ in 0..40 {
            failed(&mut lanes, 0, 1.0);
        }
        assert_eq!(failed(&mut lanes, 0, 1.0), BACKOFF.limit);
        assert_eq!(failed(&mut lanes, 3600, 1.0), seconds(3600));
        lanes.record_done(&1, &1);
        assert_eq!(failed(&mut lanes, 0, 1.0), seconds(1), "the pauses start again");
    }

    #[test]
    fn refused_status_blocks_its_commit_and_not_its_repository() {
        let mut lanes = Lanes::default();
        let mut now = Instant::now();
        let same_commit = Queued { subject: "1".to_owned(), ..waiting(2, 1, "a") };
        let all = [waiting(1, 1, "a"), same_commit, waiting(3, 1, "a")];
        let mut pauses = Vec::new();
        for _ in 0..4 {
            assert_eq!(runs(&lanes.take_sendable(all[..1].to_vec(), now)), [1]);
            let pause = lanes.record_failure(1, 1, Failure::Message, 1.0, now);
            pauses.push(pause.as_secs());
            now += pause;
        }
        assert_eq!(pauses, [1, 2, 4, 8], "without others, it is retried as usual");
        lanes.take_sendable(all.clone(), now);
        lanes.record_failure(1, 1, Failure::Message, 1.0, now);
        assert!(lanes.take_sendable(all.clone(), now + Duration::from_secs(1)).is_empty());
        now += Duration::from_secs(2);
        assert_eq!(
            runs(&lanes.take_sendable(all.clone(), now)),
            [3],
            "later statuses of the same commit wait"
        );
        lanes.record_done(&1, &3);
        assert_eq!(runs(&lanes.take_sendable(all[..2].to_vec(), now + Duration::from_secs(14))), [1]);
    }

    #[test]
    fn a_server_that_refuses_everything_is_asked_less_and_less() {
        let mut lanes = Lanes::default();
        let now = Instant::now();
        let mut later = now;
        for run in 0..12 {
            later += BACKOFF.limit;
            assert_eq!(lanes.take_sendable([waiting(run, 1, "a")], later).len(), 1);
            lanes.record_failure(1, run, Failure::Message, 1.0, later);
        }
        assert!(lanes.take_sendable([waiting(99, 1, "a")], later + BACKOFF.limit - BACKOFF.first).is_empty());
        lanes.retain_keys(|_| false);
        assert!(lanes.key_pauses.is_empty());
    }

    #[test]
    fn subjects_take_turns_after_unclear_failures_and_keep_their_own_order() {
        let mut lanes = Lanes::default();
        let mut now = Instant::now();
        let same_subject = Queued { subject: "1".to_owned(), ..waiting(2, 1, "a") };
        let all = [waiting(1, 1, "a"), same_subject, waiting(3, 1, "a")];
        for expected in [1, 3, 1, 3] {
            assert_eq!(runs(&lanes.take_sendable(all.clone(), now)), [expected]);
            let pause = lanes.record_failure(1, expected, Failure::Unclear(Duration::ZERO), 1.0, now);
            assert!(lanes.take_sendable(all.clone(), now).is_empty(), "the whole lane waits");
            now += pause;
        }
    }

    #[test]
    fn lanes_without_a_shared_server_do_not_wait_for_each_other() {
        let all = (0..100).map(|n| Queued { shared_server: None, ..waiting(n, n, "") });
        assert_eq!(Lanes::default().take_sendable(all, Instant::now()).len(), 100);
    }
}
