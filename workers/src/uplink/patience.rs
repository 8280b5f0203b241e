//! How long a worker waits for a silent peer before it tries the next.

use std::time::Duration;

use actors::gateway::GrantedLease;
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
    last_lease: Option<GrantedLease>,
}

impl Default for Patience {
    fn default() -> Self {
        Self { base: DEFAULT_PATIENCE, exhausted_at: [None; 2], last_lease: None }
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

    /// Records a lease, and returns whether it gains time. A leader that is cut off from its majority still answers,
    /// but its leases shrink as fast as time passes.
    pub(super) fn is_renewal(&mut self, lease: GrantedLease) -> bool {
        self.last_lease.replace(lease).filter(|last| last.term == lease.term).is_none_or(|last| {
            let passed_millis = lease.clock_micros.saturating_sub(last.clock_micros) / 1000;
            last.granted_millis.saturating_sub(lease.granted_millis) <= passed_millis / 2
        })
    }

    pub(super) fn run_out(&mut self, now: Instant) {
        self.exhausted_at = [Some(now), self.exhausted_at[0]];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shrinking_lease_is_no_renewal() {
        let mut patience = Patience::default();
        for (second, term, granted_millis, renews) in [
            (0, 1, 9990, true),
            (1, 1, 9900, true),
            (2, 1, 8900, false),
            (3, 1, 7900, false),
            (4, 2, 5000, true),
        ] {
            let lease = GrantedLease { granted_millis, term, clock_micros: second * 1_000_000 };
            assert_eq!(patience.is_renewal(lease), renews, "{lease:?}");
        }
    }

    #[test]
    fn patience_grows_within_the_lease_and_is_back_after_two_leases() {
        let mut patience = Patience::default();
        let now = Instant::now();
        patience.set_lease(Duration::from_secs(8));
        for seconds in [1, 2, 3, 3] {
            assert_eq!(patience.at(now).as_secs(), seconds);
            patience.run_out(now);
        }
        assert_eq!(patience.at(now + Duration::from_secs(16)).as_secs(), 1);
    }
}
