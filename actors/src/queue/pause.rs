//! The growing pause between tries to reach another server. Pure.

use std::time::Duration;

use common::Backoff;
use tokio::time::Instant;

pub(super) const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

#[derive(Debug)]
pub(super) struct Pause {
    pub(super) failures: u32,
    pub(super) until: Instant,
}

impl Pause {
    pub(super) fn new(now: Instant) -> Self {
        Self { failures: 0, until: now }
    }

    /// The pause after one more failure.
    pub(super) fn pause(&self, jitter: f64) -> Duration {
        BACKOFF.delay(self.failures).mul_f64(0.5 + jitter.clamp(0.0, 1.0) / 2.0)
    }
}
