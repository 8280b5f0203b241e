//! The record of a jump of the replicated time (docs/adr/0053).

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::limits::DAY_MILLIS;

/// A longer gap between two entries is a jump. The leader of an idle cluster writes entries more often than that.
pub const MAX_STEP_MILLIS: u64 = DAY_MILLIS;

/// The longest time for which a jump keeps a token or a session valid past its end.
pub const MAX_CREDENTIAL_DELAY_MILLIS: u64 = DAY_MILLIS;

/// Replicated time has skipped a day or more, or was set back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TimeJump {
    pub from: Timestamp,
    pub to: Timestamp,
}

impl TimeJump {
    /// Gives a deadline that this jump has skipped the time that it had left.
    pub fn postpone(self, deadline: Timestamp) -> Timestamp {
        let was_skipped = self.from < deadline && deadline <= self.to;
        if was_skipped { self.to.plus_millis(deadline.millis_since(self.from)) } else { deadline }
    }

    /// Returns the time from which this jump no longer matters.
    pub fn end(self) -> Timestamp {
        self.to.plus_millis(self.to.millis_since(self.from).max(DAY_MILLIS))
    }
}
