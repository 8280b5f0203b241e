//! The machine's wall clock, and the cluster's time as this node knows it (docs/adr/0053).
//!
//! Neither may be used for order or timeouts: those use log indexes and the clock of the runtime.
//!
//! The *cluster's time* is the time on which most voters' machines agree. The store's timekeeper finds it out
//! at intervals. One such round is a *comparison*, and this node's time is *confirmed* from the first one on.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use domain::Timestamp;
use tokio::sync::watch;
use tokio::time::Instant;

/// Clocks that differ by no more than this agree.
pub const TOLERANCE_MILLIS: u64 = 10_000;
/// A reading of another node's clock counts only if its answer comes within this time.
pub const MAX_READING_TIME: Duration = Duration::from_secs(2);

pub type SharedClock = Arc<dyn Clock>;

/// A wall clock. Its time may be wrong and may jump. A trait, so that a simulation can have such clocks.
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

/// What a clock showed at one instant.
#[derive(Debug, Clone, Copy)]
pub struct Reading {
    time: Timestamp,
    at: Instant,
}

impl Reading {
    #[must_use]
    pub fn taken_now(time: Timestamp) -> Self {
        Self { time, at: Instant::now() }
    }

    /// Dates an answer that has just arrived for a question sent at `asked`. None if it took too long to be
    /// of use.
    #[must_use]
    pub fn from_answer(time: Timestamp, asked: Instant) -> Option<Self> {
        let took = asked.elapsed();
        // The other clock was most likely read half-way between question and answer.
        (took <= MAX_READING_TIME).then_some(Self { time, at: asked + took / 2 })
    }

    /// Returns what that clock shows now, unless it has jumped.
    #[doc(hidden)]
    pub fn now(self) -> Timestamp {
        self.time.plus_millis(self.at.elapsed().as_millis() as u64)
    }
}

/// The cluster's time, as this node knows it.
///
/// This clock estimates the time as the result of the last comparison, plus the time since then on the
/// runtime's steady clock. It returns the machine's time while that agrees with the estimate, and otherwise
/// the estimate. So a jump of the machine's clock has no effect until the voters confirm it.
#[derive(Debug)]
pub struct ClusterClock {
    machine: SharedClock,
    /// The cluster's time at the last comparison. None until the first one.
    confirmed: watch::Sender<Option<Reading>>,
}

impl ClusterClock {
    #[must_use]
    pub fn new(machine: SharedClock) -> Self {
        Self { machine, confirmed: watch::Sender::new(None) }
    }

    /// Records the result of a comparison. Logs when the machine's clock becomes wrong, or right again.
    pub fn set(&self, reading: Reading) {
        let was_wrong = self.skew_millis().is_some();
        self.confirmed.send_replace(Some(reading));

        match self.skew_millis() {
            Some(ahead_millis) if !was_wrong => {
                tracing::warn!(
                    ahead_millis,
                    "this machine's clock is wrong; using the cluster's time instead"
                );
            }
            None if was_wrong => tracing::info!("this machine's clock agrees with the cluster's time"),
            _ => {}
        }
    }

    /// Returns by how many milliseconds the machine's clock is ahead of the cluster's time, or 0 if they
    /// agree.
    #[must_use]
    pub fn error_millis(&self) -> i64 {
        self.skew_millis().unwrap_or(0)
    }

    /// Converts a recent time from this machine's clock, read by another process, to the cluster's time.
    #[must_use]
    pub fn correct(&self, at: Timestamp) -> Timestamp {
        let Some(skew) = self.skew_millis() else { return at };

        // The machine's clock is wrong now, but `at` may have been read before it jumped. Such a time is
        // right, and can be recognised because it is far from what the machine's clock shows now.
        let was_read_after_jump = at.0.abs_diff(self.machine_time().0) < skew.unsigned_abs() / 2;
        if was_read_after_jump { Timestamp(at.0.saturating_add_signed(-skew)) } else { at }
    }

    #[must_use]
    pub fn machine_time(&self) -> Timestamp {
        self.machine.now()
    }

    /// Returns the cluster's time, or None before the first comparison.
    #[must_use]
    pub fn confirmed_time(&self) -> Option<Timestamp> {
        let cluster = self.confirmed.borrow().map(Reading::now)?;
        let machine = self.machine_time();
        Some(if agree(machine, cluster) { machine } else { cluster })
    }

    /// Waits for the first comparison.
    pub async fn until_confirmed(&self) {
        if self.confirmed.borrow().is_none() {
            // The sender is a field of `self`, so waiting cannot fail.
            drop(self.confirmed.subscribe().wait_for(Option::is_some).await);
        }
    }

    /// Returns how far the machine's clock is ahead of the cluster's time. None if they agree or were never
    /// compared.
    fn skew_millis(&self) -> Option<i64> {
        let cluster = self.confirmed.borrow().map(Reading::now)?;
        let machine = self.machine_time();
        (!agree(machine, cluster)).then(|| machine.0.wrapping_sub(cluster.0).cast_signed())
    }
}

impl Clock for ClusterClock {
    fn now(&self) -> Timestamp {
        self.confirmed_time().unwrap_or_else(|| self.machine_time())
    }
}

/// Returns whether two clocks differ by no more than [`TOLERANCE_MILLIS`].
#[must_use]
pub fn agree(one: Timestamp, other: Timestamp) -> bool {
    one.0.abs_diff(other.0) <= TOLERANCE_MILLIS
}
