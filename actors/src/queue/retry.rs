//! Tracks failures and backoff for requests to another server. Pure.

use std::time::Duration;

use common::Backoff;
use tokio::time::Instant;

pub(super) const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

#[derive(Debug)]
pub(super) struct RetryState {
    pub(super) failures: u32,
    pub(super) until: Instant,
}

impl RetryState {
    pub(super) fn new(now: Instant) -> Self {
        Self { failures: 0, until: now }
    }

    /// Returns the backoff delay for the next failure. `jitter` is between 0 and 1.
    pub(super) fn next_delay(&self, jitter: f64) -> Duration {
        BACKOFF.delay(self.failures).mul_f64(0.5 + jitter.clamp(0.0, 1.0) / 2.0)
    }
}
