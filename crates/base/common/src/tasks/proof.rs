//! The age of a proof of progress, and what follows from it (docs/adr/0101).

use std::time::Duration;

/// How often a node renews each proof.
pub const PROOF_INTERVAL: Duration = Duration::from_secs(2);
/// A try that takes longer renews no proof. A write needs up to two syncs, and times out after ten seconds.
pub const SLOWEST_PROOF: Duration = Duration::from_secs(5);
/// The age at which a proof is [`ProofState::Overdue`].
pub const PROOF_LIMIT: Duration = Duration::from_secs(12);
/// A hung node loses its running jobs, so it gets more time.
const HANG_LIMIT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProofState {
    Fresh,
    /// The last tries have failed or were slow, or the present one is.
    Late,
    /// No try has succeeded in time for [`PROOF_LIMIT`].
    Overdue,
    /// No try has succeeded at all for half a minute.
    Hung,
}

/// When one proof was renewed, on the clock of the board.
#[derive(Debug, Clone, Copy)]
pub(super) struct Proof {
    /// When the last try began that succeeded in time.
    timely_at: Duration,
    /// When the last try succeeded, however long it took.
    answered_at: Duration,
}

impl Proof {
    pub(super) fn new(now: Duration) -> Self {
        Self { timely_at: now, answered_at: now }
    }

    /// Records a try that has succeeded. Returns whether it did so in time.
    pub(super) fn renew(&mut self, began: Duration, now: Duration) -> bool {
        let is_timely = now.saturating_sub(began) <= SLOWEST_PROOF;

        self.answered_at = now;
        if is_timely {
            self.timely_at = self.timely_at.max(began);
        }
        is_timely
    }

    pub(super) fn age(&self, now: Duration) -> Duration {
        now.saturating_sub(self.timely_at)
    }

    pub(super) fn state(&self, now: Duration) -> ProofState {
        if now.saturating_sub(self.answered_at) >= HANG_LIMIT {
            ProofState::Hung
        } else if self.age(now) >= PROOF_LIMIT {
            ProofState::Overdue
        } else if self.age(now) >= PROOF_INTERVAL + SLOWEST_PROOF {
            ProofState::Late
        } else {
            ProofState::Fresh
        }
    }
}
