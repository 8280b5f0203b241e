//! Calculates the safety margin: how much earlier than the leader this node treats its lease (its
//! time-limited right to run attempts) as expired. The configured margin is increased if measurements show
//! that it is too short.
//!
//! Two things can make a margin too short. If this node's clock runs slower than the leader's, the lease
//! lasts longer here than there. If the machine stalls, attempts end too late. The clock is compared with the
//! time that the leader sends with each lease. Stalls show as sleeps that take too long.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use common::tasks::{Task, TaskBoard};
use metrics::gauge;
use parking_lot::Mutex;
use ractor::ActorProcessingErr;
use tokio::time::Instant;

use crate::metrics::{CLOCK_LAG, LEASE_MARGIN, STALL};

/// Length of each sleep that is measured to detect stalls.
const PROBE_SLEEP: Duration = Duration::from_millis(50);
/// A try of the proof of processor time takes half a second, unless the process has to wait for a processor.
const SLEEPS_PER_PROOF: u32 = 10;
/// A measured stall loses half of its weight in this time.
pub const HALF_LIFE: Duration = Duration::from_secs(5);
/// Clocks are compared over at least this time. Over a shorter time, network delay would hide the difference.
const MIN_COMPARISON: Duration = Duration::from_secs(10);
/// Clocks are compared over at most this time, because clock rates change with temperature and time
/// synchronization.
const MAX_COMPARISON: Duration = Duration::from_secs(600);

/// The leader's clock value from one heartbeat reply, with the local times of the request and the reply.
#[derive(Debug, Clone, Copy)]
pub struct ClockReading {
    pub term: u64,
    /// The time on the leader's clock, which starts at zero in each term.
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
    /// The longest recent stall.
    stall: Option<Stall>,
    /// The reading with which later ones are compared.
    reference: Option<ClockReading>,
    /// A lower bound of how much faster the leader's clock runs: 0.001 means one millisecond per
    /// second.
    lag: f64,
}

#[derive(Debug, Clone, Copy)]
struct Stall {
    /// What was left of the stall's length at the time `as_of`.
    length: Duration,
    as_of: Instant,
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
        measurements.stall = Some(Stall { length: longest, as_of: now });
        gauge!(STALL).set(longest.as_secs_f64());
    }

    /// Updates the clock drift estimate with a reading of the leader's clock.
    pub fn record_reading(&self, reading: ClockReading) {
        let mut measurements = self.measurements.lock();
        let Some(reference) = measurements.reference.filter(|reference| reference.term == reading.term)
        else {
            // This is the first reading of a term. The leader may have changed, so start a new measurement.
            measurements.reference = Some(reading);
            measurements.lag = 0.0;
            return;
        };

        let compared_for = reading.sent.saturating_duration_since(reference.sent);
        if compared_for >= MIN_COMPARISON {
            measurements.lag = lag(reference, reading);
            gauge!(CLOCK_LAG).set(measurements.lag);
        }
        if compared_for >= MAX_COMPARISON {
            measurements.reference = Some(reading);
        }
    }

    /// Starts a new clock comparison. Called after a registration, because readings from before it cannot be
    /// compared with later ones.
    pub fn restart_comparison(&self) {
        let mut measurements = self.measurements.lock();
        measurements.reference = None;
        measurements.lag = 0.0;
    }
}

impl Measurements {
    /// Returns the longest recent stall, with exponential decay applied.
    fn decayed_stall(&self, now: Instant) -> Duration {
        let Some(Stall { length, as_of }) = self.stall else { return Duration::ZERO };
        let half_lives = now.saturating_duration_since(as_of).as_secs_f64() / HALF_LIFE.as_secs_f64();
        length.mul_f64(0.5f64.powf(half_lives))
    }
}

/// Returns a lower bound on how much faster the leader's clock runs. The leader reads its clock between
/// request and reply, so its two readings lie within the local span from the first request to the last reply.
fn lag(first: ClockReading, last: ClockReading) -> f64 {
    let here = last.received.saturating_duration_since(first.sent).as_secs_f64();
    let there = last.leader.saturating_sub(first.leader).as_secs_f64();
    if here > 0.0 { (there / here - 1.0).max(0.0) } else { 0.0 }
}

/// Measures how long this process stalls, for example because the machine was suspended. The same sleeps prove
/// that it gets processor time.
pub(super) async fn measure_stalls(margin: Margin, tasks: TaskBoard) -> Result<(), ActorProcessingErr> {
    loop {
        let sleeps = async {
            for _ in 0..SLEEPS_PER_PROOF {
                let began = Instant::now();
                tokio::time::sleep(PROBE_SLEEP).await;

                let now = Instant::now();
                margin.record_stall(now.duration_since(began).saturating_sub(PROBE_SLEEP), now);
            }
            Ok::<(), Infallible>(())
        };
        tasks.prove(Task::ProcessorProof, sleeps).await;
    }
}
