//! Gives no jobs to a node for a while after it lost an attempt through its own fault, such as a full disk or
//! an engine that does not answer. Such a node is idle, so it would otherwise get the next job, too, and use
//! up the attempts of the whole queue.
//!
//! Kept in the leader's memory. A new leader tries every node again.

use std::time::Duration;

/// The pause after the first loss. It doubles with each further loss until an attempt goes well on that node.
const REST_MIN: Duration = Duration::from_secs(1);
const REST_MAX: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub(super) struct Rest {
    losses: u32,
    pub(super) until: Duration,
}

impl Rest {
    /// Returns how long the node gets no jobs.
    pub(super) fn add_loss(&mut self, now: Duration) -> Duration {
        // Attempts that were already running at the first loss are not further evidence.
        if self.until <= now {
            self.until = now + REST_MIN.saturating_mul(1 << self.losses.min(16)).min(REST_MAX);
            self.losses += 1;
        }
        self.until - now
    }
}
