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

pub(super) struct Schedule {
    interval: Duration,
    /// The uptimes of the latest backups, oldest first.
    taken: VecDeque<Duration>,
    retries: Retries,
}

impl Schedule {
    pub(super) fn new(interval: Duration) -> Self {
        Self { interval, taken: VecDeque::new(), retries: Retries::new(interval) }
    }

    /// `has_recent` says whether a stored backup is within one interval of the wall clock. It carries the schedule
    /// over restarts.
    pub(super) fn is_due(&self, uptime: Duration, has_recent: bool) -> bool {
        let is_past = |at: &Duration| uptime >= *at + self.interval;
        let is_at_limit = self.taken.iter().filter(|at| !is_past(at)).count() >= MAX_PER_INTERVAL;
        let is_allowed = !self.interval.is_zero()
            && uptime >= START_DELAY.min(self.interval)
            && self.retries.may_try(uptime)
            && !is_at_limit;
        is_allowed && (!has_recent || self.taken.back().is_some_and(is_past))
    }

    pub(super) fn record(&mut self, uptime: Duration, is_stored: bool) {
        self.retries.record(uptime, is_stored);
        if is_stored {
            self.taken.push_back(uptime);
            self.taken.drain(..self.taken.len().saturating_sub(MAX_PER_INTERVAL));
        }
    }
}

/// The pauses after failures, none of them longer than the interval.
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

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);
    const HOUR: Duration = Duration::from_secs(3600);

    /// Returns the minutes of the first three hours in which a backup is taken.
    fn minutes_with_backups(interval: Duration, has_recent: impl Fn(u32) -> bool) -> Vec<u32> {
        let mut schedule = Schedule::new(interval);
        let mut taken = Vec::new();
        for minute in 0..180 {
            if schedule.is_due(minute * MINUTE, has_recent(minute)) {
                schedule.record(minute * MINUTE, true);
                taken.push(minute);
            }
        }
        taken
    }

    #[test]
    fn backups_go_on_while_the_wall_clock_stands_still() {
        assert_eq!(minutes_with_backups(HOUR, |minute| minute > 5), [5, 65, 125]);
    }

    #[test]
    fn restart_waits_until_the_stored_backup_is_old() {
        assert_eq!(minutes_with_backups(HOUR, |minute| minute != 40), [40, 100, 160]);
    }

    #[test]
    fn clock_that_keeps_jumping_causes_three_backups_in_an_interval() {
        assert_eq!(minutes_with_backups(HOUR, |_| false), [5, 6, 7, 65, 66, 67, 125, 126, 127]);
    }

    #[test]
    fn interval_of_zero_is_no_schedule() {
        assert!(minutes_with_backups(Duration::ZERO, |_| false).is_empty());
    }

    #[test]
    fn failure_is_tried_again_after_a_growing_pause() {
        let mut schedule = Schedule::new(HOUR);
        for pause in [15, 30, 60].map(Duration::from_secs) {
            schedule.record(HOUR, false);
            assert!(!schedule.is_due(HOUR + pause / 2, false) && schedule.is_due(HOUR + pause, false));
        }
    }
}
