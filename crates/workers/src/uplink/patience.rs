//! How long a worker waits for a silent peer before it tries the next.

use std::time::Duration;

use tokio::time::Instant;

/// Applies until a lease says otherwise, and with long leases.
pub(super) const DEFAULT_PATIENCE: Duration = Duration::from_secs(5);
/// Leaves time to try the other peers before the lease ends.
const LEASE_DIVISOR: u32 = 8;

/// Grows each time it runs out. If all peers are slow, each new link only adds to their load.
pub(super) struct Patience {
    base: Duration,
    /// The last times at which it ran out.
    exhausted_at: [Option<Instant>; 2],
}

impl Default for Patience {
    fn default() -> Self {
        Self { base: DEFAULT_PATIENCE, exhausted_at: [None; 2] }
    }
}

impl Patience {
    pub(super) fn set_lease(&mut self, lease: Duration) {
        self.base = (lease / LEASE_DIVISOR).min(DEFAULT_PATIENCE);
    }

    pub(super) fn at(&self, now: Instant) -> Duration {
        let recent =
            self.exhausted_at.iter().flatten().filter(|at| now - **at < self.base * LEASE_DIVISOR * 2);
        self.base * (1 + recent.count() as u32)
    }

    pub(super) fn run_out(&mut self, now: Instant) {
        self.exhausted_at = [Some(now), self.exhausted_at[0]];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patience_grows_within_the_lease_and_is_back_after_two_leases() {
        let (mut patience, now) = (Patience::default(), Instant::now());
        patience.set_lease(Duration::from_secs(8));
        for seconds in [1, 2, 3, 3] {
            assert_eq!(patience.at(now).as_secs(), seconds);
            patience.run_out(now);
        }
        assert_eq!(patience.at(now + Duration::from_secs(16)).as_secs(), 1);
    }
}
