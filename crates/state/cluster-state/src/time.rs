//! Replicated time, and what a jump of it does to deadlines (docs/adr/0053).
//!
//! The state cannot tell a wrong clock from a long outage. It follows the clock either way, but the skipped time
//! counts towards no deadline.

use domain::{Capability, LogIndex, MAX_CREDENTIAL_DELAY_MILLIS, MAX_STEP_MILLIS, TimeJump, Timestamp};

use crate::ClusterState;

/// The leader of an idle cluster writes an entry this often, so that a longer gap is known to be a jump.
const MAX_IDLE_MILLIS: u64 = MAX_STEP_MILLIS / 4;

/// Replicated time may be ahead by this much. It then stands still until the clock has caught up.
pub const MAX_LEAD_MILLIS: u64 = 30_000;

impl ClusterState {
    /// Returns whether what is kept until `deadline` may be deleted or given up at `now`. Also allows for a jump to
    /// `now` that no entry has recorded yet.
    #[must_use]
    pub fn has_passed(&self, deadline: Timestamp, now: Timestamp) -> bool {
        let jumps = self.time_jumps.iter().map(|(_, jump)| *jump).chain(self.jump_to(now));
        deadline <= now && jumps.fold(deadline, |deadline, jump| jump.postpone(deadline)) <= now
    }

    /// Returns `now` without the time that jumps have skipped after `since`.
    #[must_use]
    pub fn without_jumps(&self, since: Timestamp, now: Timestamp) -> Timestamp {
        let jumps = self.time_jumps.iter().map(|(_, jump)| *jump).chain(self.jump_to(now));
        let skipped: u64 =
            jumps.filter(|jump| jump.from >= since).map(|jump| jump.to.millis_since(jump.from)).sum();
        Timestamp(now.0.saturating_sub(skipped))
    }

    /// Returns when a token or a session that expires at `end` stops working.
    #[must_use]
    pub fn credential_end(&self, end: Timestamp) -> Timestamp {
        let mut jumps = self.time_jumps.iter().map(|(_, jump)| *jump);
        let skipping = jumps.find(|jump| jump.postpone(end) != end);
        skipping.map_or(end, |jump| jump.postpone(end).min(jump.to.plus_millis(MAX_CREDENTIAL_DELAY_MILLIS)))
    }

    /// Moves replicated time forward to that of the entry at `index`.
    pub fn advance_time(&mut self, index: LogIndex, at: Timestamp) {
        if let Some(jump) = self.jump_to(at) {
            self.time_jumps.insert(index, jump);
        }
        self.now = self.now.max(at);
        if let Some((&oldest, jump)) = self.time_jumps.first()
            && self.has_passed(jump.end(), self.now)
        {
            self.time_jumps.remove(&oldest);
        }
    }

    fn jump_to(&self, to: Timestamp) -> Option<TimeJump> {
        // Leaders of earlier releases write nothing while they are idle, so their gaps mean nothing.
        let is_jump =
            self.release.has(Capability::ClusterTime) && to.millis_since(self.now) > MAX_STEP_MILLIS;
        is_jump.then_some(TimeJump { from: self.now, to })
    }

    /// Returns whether the leader must propose `SetTime`, because replicated time is far from `now`.
    #[must_use]
    pub fn needs_time(&self, now: Timestamp) -> bool {
        self.release.has(Capability::ClusterTime)
            && (self.now.millis_since(now) > MAX_LEAD_MILLIS || now.millis_since(self.now) > MAX_IDLE_MILLIS)
    }
}
