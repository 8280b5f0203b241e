//! The wall clock as a trait, so that a simulation can have clocks that differ and jump.
//!
//! Must not be used for order or timeouts: those use log indexes and the clock of the runtime.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use domain::Timestamp;

pub type SharedClock = Arc<dyn Clock>;

/// A wall clock. Its time may be wrong and may jump backwards.
pub trait Clock: Debug + Send + Sync {
    fn now(&self) -> Timestamp;
}

#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp(since.as_millis() as u64)
    }
}
