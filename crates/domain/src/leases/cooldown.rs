//! Gives no jobs to a node for a while after it lost an attempt through its own fault, such as a full disk or
//! an engine that does not answer. Such a node is idle, so it would otherwise get the next job, too, and use
//! up the attempts of the whole queue.
//!
//! Kept in the leader's memory. A new leader tries every node again.

use std::time::Duration;

use common::Backoff;

/// Grows with each loss, until an attempt ends normally on that node.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

#[derive(Debug, Default)]
pub(super) struct Cooldown {
    losses: u32,
    pub(super) until: Duration,
}

impl Cooldown {
    /// Returns how long the node gets no jobs.
    pub(super) fn add_loss(&mut self, now: Duration) -> Duration {
        // Attempts that were already running at the first loss are not further evidence.
        if self.until <= now {
            self.until = now + BACKOFF.delay(self.losses);
            self.losses += 1;
        }
        self.until - now
    }
}
