//! The growing pause between tries to reach another server. Pure.

use std::time::Duration;

use tokio::time::Instant;

/// The pause after the first failure. It doubles with each further one.
pub(super) const PAUSE_MIN: Duration = Duration::from_secs(1);
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(300);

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
        let pause = PAUSE_MIN.saturating_mul(1 << self.failures.min(16)).min(PAUSE_MAX);
        pause.mul_f64(0.5 + jitter.clamp(0.0, 1.0) / 2.0)
    }
}
