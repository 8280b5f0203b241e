//! Calculates the safety margin: how much earlier than the leader this node treats its lease as expired. The
//! configured margin is increased if measurements show that it is too short.
//!
//! Two things can make a margin too short. If this node's clock runs slower than the leader's, the lease
//! lasts longer here than there. If the machine stalls, attempts end too late. The clock is compared with the
//! time that the leader sends with each lease. Stalls show as sleeps that take too long.

use std::sync::Arc;
use std::time::Duration;

use metrics::gauge;
use parking_lot::Mutex;
use ractor::ActorProcessingErr;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::metrics::{CLOCK_LAG, LEASE_MARGIN, STALL};

/// Length of each sleep that is measured to detect stalls.
const PROBE_SLEEP: Duration = Duration::from_millis(50);
/// A measured stall loses half of its weight in this time.
pub const HALF_LIFE: Duration = Duration::from_secs(5);
/// Clocks are compared over at least this time. Over a shorter time, network delay would hide the difference.
const BASELINE_MIN: Duration = Duration::from_secs(10);
/// Clocks are compared over at most this time, because clock rates change with temperature and time
/// synchronization.
const BASELINE_MAX: Duration = Duration::from_secs(600);

/// The leader's clock value from one heartbeat reply, with the local times of the request and the reply.
#[derive(Debug, Clone, Copy)]
pub struct ClockReading {
    pub term: u64,
    pub leader: Duration,
    pub sent: Instant,
    pub received: Instant,
}

/// Calculates the lease safety margin from its configured minimum and from measured stalls and clock drift.
/// Clones share the measurements.
#[derive(Debug, Clone)]
pub struct Margin {
    configured: Duration,
    measurements: Arc<Mutex<Measurements>>,
}

#[derive(Debug, Default)]
struct Measurements {
    /// The longest recent stall, decayed up to the instant stored with it.
    stall: Option<(Duration, Instant)>,
    /// The baseline against which later clock readings are compared.
    first: Option<ClockReading>,
    /// A lower bound of how much faster the leader's clock runs: 0.001 means one millisecond per
    /// second.
    lag: f64,
}

impl Margin {
    pub fn new(configured: Duration) -> Self {
        Self { configured, measurements: Arc::default() }
    }

    /// Returns the safety margin for a lease of this length.
    pub fn for_lease(&self, lease: Duration, now: Instant) -> Duration {
        let needed = {
            let measurements = self.measurements.lock();
            measurements.decayed_stall(now) + lease.mul_f64(measurements.lag)
        };
        let margin = self.configured.max(needed);
        gauge!(LEASE_MARGIN).set(margin.as_secs_f64());
        margin
    }

    /// Returns whether at least half of a lease remains after the margin, or the margin is at its configured
    /// minimum. With less time, attempts would have to stop soon after they start.
    pub fn leaves_half_of_lease(&self, lease: Duration, now: Instant) -> bool {
        self.for_lease(lease, now) <= self.configured.max(lease / 2)
    }

    /// Records that a probe sleep woke up `late` after its deadline.
    pub fn record_stall(&self, late: Duration, now: Instant) {
        let mut measurements = self.measurements.lock();
        let longest = measurements.decayed_stall(now).max(late);
        measurements.stall = Some((longest, now));
        gauge!(STALL).set(longest.as_secs_f64());
    }

    /// Updates the clock drift estimate with a reading of the leader's clock.
    pub fn record_reading(&self, reading: ClockReading) {
        let mut measurements = self.measurements.lock();
        match measurements.first {
            Some(first) if first.term == reading.term => {
                let baseline = reading.sent.saturating_duration_since(first.sent);
                if baseline >= BASELINE_MIN {
                    measurements.lag = lag(first, reading);
                    gauge!(CLOCK_LAG).set(measurements.lag);
                }
                if baseline >= BASELINE_MAX {
                    measurements.first = Some(reading);
                }
            }
            // This is the first reading of a term. The leader may have changed, so start a new measurement.
            _ => (measurements.first, measurements.lag) = (Some(reading), 0.0),
        }
    }

    /// Starts a new clock comparison. Called after a registration, because readings from before it cannot be
    /// compared with later ones.
    pub fn restart_comparison(&self) {
        let mut measurements = self.measurements.lock();
        (measurements.first, measurements.lag) = (None, 0.0);
    }
}

impl Measurements {
    /// Returns the longest recent stall, with exponential decay applied.
    fn decayed_stall(&self, now: Instant) -> Duration {
        let Some((stall, at)) = self.stall else { return Duration::ZERO };
        stall.mul_f64(0.5f64.powf(now.saturating_duration_since(at).as_secs_f64() / HALF_LIFE.as_secs_f64()))
    }
}

/// Returns a lower bound on how much faster the leader's clock runs. The leader reads its clock between
/// request and reply, so its two readings lie within the local span from the first request to the last reply.
fn lag(first: ClockReading, last: ClockReading) -> f64 {
    let here = last.received.saturating_duration_since(first.sent).as_secs_f64();
    let there = last.leader.saturating_sub(first.leader).as_secs_f64();
    if here > 0.0 { (there / here - 1.0).max(0.0) } else { 0.0 }
}

/// Measures how long this process stalls, for example because the machine was suspended.
pub(super) async fn measure_stalls(
    margin: Margin,
    stop: CancellationToken,
) -> Result<(), ActorProcessingErr> {
    loop {
        let began = Instant::now();
        if stop.run_until_cancelled(tokio::time::sleep(PROBE_SLEEP)).await.is_none() {
            return Ok(());
        }
        let now = Instant::now();
        margin.record_stall(now.duration_since(began).saturating_sub(PROBE_SLEEP), now);
    }
}
