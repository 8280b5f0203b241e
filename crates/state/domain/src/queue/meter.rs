//! Events whose rate the policy limits.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::{Scope, Timestamp};

/// A kind of rate-limited event. The state stores the time of each recent event, so the limit holds in every
/// sliding window. A token bucket would not guarantee that.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Meter {
    Starts(Scope),
    Preemptions,
}

impl Meter {
    pub fn is_recent(&self, at: Timestamp, now: Timestamp) -> bool {
        let window = match self {
            Self::Starts(_) => 60_000,
            Self::Preemptions => 3_600_000,
        };
        now.millis_since(at) < window
    }

    pub fn events(&self) -> RangeInclusive<(Self, u64)> {
        (self.clone(), 0)..=(self.clone(), u64::MAX)
    }
}
