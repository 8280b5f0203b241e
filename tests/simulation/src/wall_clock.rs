//! The nodes' wall clocks, which can be wrong and can jump.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use clock::Clock;
use domain::Timestamp;

/// The start of each simulation in milliseconds since 1970.
const BEGIN: i64 = 1_700_000_000_000;

/// A node's wall clock. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct WallClock {
    /// True time since the start, in milliseconds.
    now: Arc<AtomicI64>,
    off: Arc<AtomicI64>,
}

impl WallClock {
    /// Sets the true time.
    pub fn set(&self, millis: u64) {
        self.now.store(millis as i64, Ordering::Relaxed);
    }

    #[must_use]
    pub fn true_time(&self) -> Timestamp {
        Timestamp((BEGIN + self.now.load(Ordering::Relaxed)) as u64)
    }

    /// Sets the difference between this clock and true time. It may be negative.
    pub fn skew(&self, millis: i64) {
        self.off.store(millis, Ordering::Relaxed);
    }
}

impl Clock for WallClock {
    fn now(&self) -> Timestamp {
        let shown = BEGIN + self.now.load(Ordering::Relaxed) + self.off.load(Ordering::Relaxed);
        Timestamp(shown.max(0) as u64)
    }
}
