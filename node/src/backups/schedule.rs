//! Decides when a backup is due. Reads no clock: `uptime` is the time since the node's start.

use std::collections::VecDeque;
use std::time::Duration;

use common::Backoff;

/// A node has other work after its start, and one that keeps crashing must not spend its short lives on backups.
const START_DELAY: Duration = Duration::from_secs(5 * 60);
const RETRIES: Backoff = Backoff::new(Duration::from_secs(15), Duration::from_secs(10 * 60));
/// The regular backup, one after the wall clock has jumped, and one after it was corrected. Without a limit, a clock
/// that keeps jumping would rotate all older backups away.
const MAX_PER_INTERVAL: usize = 3;

#[derive(Clone)]
pub struct Schedule {
    interval: Duration,
    /// The uptimes of the latest backups, oldest first.
    taken: VecDeque<Duration>,
    retries: Retries,
}

impl Schedule {
    pub fn new(interval: Duration) -> Self {
        Self { interval, taken: VecDeque::new(), retries: Retries::new(interval) }
    }

    /// `has_recent` says whether a stored backup is within one interval of the wall clock. It carries the schedule
    /// over restarts.
    pub fn is_due(&self, uptime: Duration, has_recent: bool) -> bool {
        let is_past = |at: &Duration| uptime >= *at + self.interval;
        let is_at_limit = self.taken.iter().filter(|at| !is_past(at)).count() >= MAX_PER_INTERVAL;
        let is_allowed = !self.interval.is_zero()
            && uptime >= START_DELAY.min(self.interval)
            && self.retries.may_try(uptime)
            && !is_at_limit;
        is_allowed && (!has_recent || self.taken.back().is_some_and(is_past))
    }

    pub fn record(&mut self, uptime: Duration, is_stored: bool) {
        self.retries.record(uptime, is_stored);
        if is_stored {
            self.taken.push_back(uptime);
            self.taken.drain(..self.taken.len().saturating_sub(MAX_PER_INTERVAL));
        }
    }
}

/// The pauses after failures, none of them longer than the interval.
#[derive(Clone)]
pub(super) struct Retries {
    interval: Duration,
    failures: u32,
    not_before: Duration,
}

impl Retries {
    pub(super) fn new(interval: Duration) -> Self {
        Self { interval, failures: 0, not_before: Duration::ZERO }
    }

    pub(super) fn may_try(&self, uptime: Duration) -> bool {
        uptime >= self.not_before
    }

    pub(super) fn record(&mut self, uptime: Duration, has_succeeded: bool) {
        if has_succeeded {
            self.failures = 0;
        } else {
            self.not_before = uptime + RETRIES.delay(self.failures).min(self.interval);
            self.failures = self.failures.saturating_add(1);
        }
    }
}
