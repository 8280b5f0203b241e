//! Withholds jobs from a node for a while after it lost an attempt through its own fault, such as a full disk
//! or an unresponsive container engine. The broken node is idle, so it would otherwise attract job after job
//! and use up their retries.
//!
//! Kept in the leader's memory. A new leader tries every node again.

use std::time::Duration;

use common::Backoff;

/// The cooldown grows with each loss, and is reset when an attempt ends normally on the node.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

#[derive(Debug, Default)]
pub(super) struct Cooldown {
    losses: u32,
    pub(super) until: Duration,
}

impl Cooldown {
    /// Starts a cooldown unless one is already running. Returns the time until it ends.
    pub(super) fn add_loss(&mut self, now: Duration) -> Duration {
        // Losses during a cooldown do not extend it: those attempts started before the first loss.
        if self.until <= now {
            self.until = now + BACKOFF.delay(self.losses);
            self.losses += 1;
        }
        self.until - now
    }
}
