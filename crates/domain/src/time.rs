//! Replicated time, and what a jump of it does to deadlines (docs/adr/0053).
//!
//! The state cannot tell a wrong clock from a long outage. It follows the clock either way, but the skipped time
//! counts towards no deadline.

use serde::{Deserialize, Serialize};

use crate::{ClusterState, LogIndex, Release, Timestamp};

const DAY_MILLIS: u64 = 24 * 3600 * 1000;
/// A longer gap between two entries is a jump. The leader of an idle cluster writes entries more often than that.
pub(crate) const MAX_STEP_MILLIS: u64 = DAY_MILLIS;
/// The longest time for which a jump keeps a token or a session valid past its end.
const MAX_CREDENTIAL_DELAY_MILLIS: u64 = DAY_MILLIS;

/// Replicated time has skipped a day or more, or was set back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TimeJump {
    pub from: Timestamp,
    pub to: Timestamp,
}

impl TimeJump {
    /// Gives a deadline that this jump has skipped the time that it had left.
    fn postpone(self, deadline: Timestamp) -> Timestamp {
        let was_skipped = self.from < deadline && deadline <= self.to;
        if was_skipped { self.to.plus_millis(deadline.millis_since(self.from)) } else { deadline }
    }

    /// Returns the time from which this jump no longer matters.
    fn end(self) -> Timestamp {
        self.to.plus_millis(self.to.millis_since(self.from).max(DAY_MILLIS))
    }
}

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
    pub(crate) fn advance_time(&mut self, index: LogIndex, at: Timestamp) {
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
        let is_jump = self.release >= Release::FOURTH && to.millis_since(self.now) > MAX_STEP_MILLIS;
        is_jump.then_some(TimeJump { from: self.now, to })
    }
}
