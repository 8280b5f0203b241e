//! Computes the delays between retries. The replicated state machine uses this code, so it must not read a
//! clock or use randomness.

use std::time::Duration;

/// Delays that double from `first` up to `limit`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    pub first: Duration,
    pub limit: Duration,
}

impl Backoff {
    #[must_use]
    pub const fn new(first: Duration, limit: Duration) -> Self {
        Self { first, limit }
    }

    /// Returns the delay before a retry. Retries are numbered from 0.
    #[must_use]
    pub fn delay(self, retry: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(retry)).min(self.limit)
    }

    /// Returns twice the previous delay, or `first` if there was none. Never exceeds `limit`.
    #[must_use]
    pub fn next(self, previous: Option<Duration>) -> Duration {
        previous.map_or(self.first, |previous| previous.saturating_mul(2)).min(self.limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_limit() {
        let backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|retry| backoff.delay(retry).as_secs()), [1, 2, 4, 5, 5]);
        let previous = [None, Some(Duration::from_secs(2)), Some(Duration::MAX)];
        assert_eq!(previous.map(|previous| backoff.next(previous).as_secs()), [1, 4, 5]);
    }
}
