//! The history of a fair share: a decaying average of what it has used.

use serde::{Deserialize, Serialize};

use crate::{JobDefinition, Timestamp};

/// The number of fractional bits in an average. Averages are fixed-point, so that every node computes
/// identical values.
const FRACTION_BITS: u32 = 24;

/// The decay factor per millisecond, with 48 fractional bits. The half-life is
/// four hours, which is long compared with most jobs.
const DECAY: u128 = (1 << 48) - 13_548_860;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ShareHistory {
    /// The decaying average of the share's `JobCount::size`, as of the time `at`.
    pub average: u64,
    pub at: Timestamp,
    /// When a job of this share last went ahead of all shares.
    pub out_of_turn_at: Timestamp,
}

/// Returns what a job costs its fair share, in thousandths of a CPU. A job costs at least one CPU, because
/// even a small job takes a slot.
pub fn size_of_job(job: &JobDefinition) -> u64 {
    job.resources.cpu_millis.max(1000).into()
}

pub fn to_fixed_point(size: u64) -> u64 {
    size.saturating_mul(1 << FRACTION_BITS)
}

impl ShareHistory {
    /// Returns the average at `now`, assuming that the share's usage has been `size` since the last update.
    pub fn average_at(&self, now: Timestamp, size: u64) -> u64 {
        let mut left = 1_u128 << 48;
        let mut factor = DECAY;
        let mut millis = now.millis_since(self.at);
        while millis > 0 {
            if millis & 1 == 1 {
                left = (left * factor) >> 48;
            }
            factor = (factor * factor) >> 48;
            millis >>= 1;
        }
        ((u128::from(self.average) * left + u128::from(to_fixed_point(size)) * ((1 << 48) - left)) >> 48)
            as u64
    }
}
