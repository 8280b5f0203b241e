//! Limits how fast one worker can make its peer work. What comes too fast waits, so no job fails because of it.

use std::time::Duration;

use domain::NodeId;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// A job makes about ten requests, so this allows far more jobs than a machine can start.
const REQUESTS_PER_SECOND: u32 = 250;
/// Above the rate of requests, so that only a worker that ignores refusals delays its own heartbeats.
const MESSAGES_PER_SECOND: u32 = 4 * REQUESTS_PER_SECOND;
/// A worker that was quiet may use the allowance of this time at once.
const BURST: Duration = Duration::from_secs(4);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Paces {
    /// All requests but heartbeats.
    pub(super) requests: Pace,
    /// All that the control link carries.
    pub(super) messages: Pace,
    pub(super) links: Pace,
}

impl Paces {
    pub(super) fn new(worker: NodeId) -> Self {
        Self {
            requests: Pace::new(worker, "requests", REQUESTS_PER_SECOND),
            messages: Pace::new(worker, "messages", MESSAGES_PER_SECOND),
            links: Pace::new(worker, "links", REQUESTS_PER_SECOND),
        }
    }
}

pub(super) struct Pace {
    worker: NodeId,
    what: &'static str,
    per_second: u32,
    schedule: Mutex<Schedule>,
}

struct Schedule {
    /// When all units so far would be done at the steady rate.
    busy_until: Instant,
    next_warning: Instant,
}

impl Pace {
    fn new(worker: NodeId, what: &'static str, per_second: u32) -> Self {
        let now = Instant::now();
        Self {
            worker,
            what,
            per_second,
            schedule: Mutex::new(Schedule { busy_until: now, next_warning: now }),
        }
    }

    /// Waits until the rate allows this many more units. Never waits for 0.
    pub(super) async fn wait(&self, units: u32) {
        if let Some(turn) = self.reserve(units, Instant::now()) {
            sleep_until(turn).await;
        }
    }

    /// Returns when the units may be used, or `None` for at once.
    fn reserve(&self, units: u32, now: Instant) -> Option<Instant> {
        let mut schedule = self.schedule.lock();
        schedule.busy_until = schedule.busy_until.max(now) + Duration::from_secs(1) / self.per_second * units;
        let turn = schedule.busy_until.checked_sub(BURST).filter(|turn| *turn > now && units > 0)?;
        if now >= schedule.next_warning {
            schedule.next_warning = now + WARNING_INTERVAL;
            let Self { worker, what, per_second, .. } = self;
            tracing::warn!(%worker, per_second, "slowing down a worker that sends too many {what}");
        }
        Some(turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_passes_and_the_rest_waits_its_turn() {
        let pace = Pace::new(NodeId(1), "requests", 10);
        let now = Instant::now();
        assert!((0..40).all(|_| pace.reserve(1, now).is_none()));
        assert_eq!(pace.reserve(1, now), Some(now + Duration::from_millis(100)));
        assert_eq!(pace.reserve(9, now), Some(now + Duration::from_secs(1)));
        assert_eq!(pace.reserve(0, now), None, "a heartbeat overtakes them");
        let later = now + Duration::from_secs(3600);
        assert_eq!(pace.reserve(40, later), None);
        assert!(pace.reserve(1, later).is_some(), "quiet time saves up one burst at most");
    }
}
