//! Lets a supervisor see that a child has work and makes no progress (docs/adr/0101).
//!
//! A *step* is one poll of the child's task that returns, or one message that the child opens. A child *has
//! work* while it is inside a poll, while mail waits for it, and always if it has a timer.
//!
//! Time is counted in the supervisor's checks, which stop with the process. So a machine that was suspended, or is
//! slow as a whole, stalls no child.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

/// How often a supervisor checks its children.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A child that has work for this many checks without a step has *stalled*.
pub const STALL_CHECKS: u32 = 10;

/// Counts the steps of one child, across its restarts. Clones share the counts.
#[derive(Debug, Clone, Default)]
pub struct Pulse(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    steps: AtomicU64,
    open_polls: AtomicUsize,
}

impl Pulse {
    pub(crate) fn beat(&self) {
        self.0.steps.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn steps(&self) -> u64 {
        self.0.steps.load(Ordering::Relaxed)
    }

    pub(crate) fn is_inside_poll(&self) -> bool {
        self.0.open_polls.load(Ordering::Relaxed) > 0
    }

    /// Runs `work`, and counts its polls.
    pub(crate) async fn follow<F: Future + Unpin>(self, mut work: F) -> F::Output {
        std::future::poll_fn(|context| {
            let _open = OpenPoll::new(&self);
            std::pin::Pin::new(&mut work).poll(context)
        })
        .await
    }
}

/// Ends a poll when it is dropped, so also after a panic.
struct OpenPoll<'a>(&'a Pulse);

impl<'a> OpenPoll<'a> {
    fn new(pulse: &'a Pulse) -> Self {
        pulse.0.open_polls.fetch_add(1, Ordering::Relaxed);
        Self(pulse)
    }
}

impl Drop for OpenPoll<'_> {
    fn drop(&mut self) {
        self.0.0.open_polls.fetch_sub(1, Ordering::Relaxed);
        self.0.beat();
    }
}

/// Lets a child with a timer wait for something without limit. It takes a step for each check meanwhile.
pub(crate) async fn rest_until<F: Future>(awaited: F) -> F::Output {
    let mut awaited = pin!(awaited);
    loop {
        if let Ok(output) = tokio::time::timeout(CHECK_INTERVAL, &mut awaited).await {
            return output;
        }
    }
}

/// What a supervisor sees of a child in one check.
#[derive(Debug, Clone, Copy)]
pub struct Sample {
    pub steps: u64,
    /// Whether the child is inside a poll, or mail waits for it.
    pub is_busy: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The child has taken a step since the last check.
    Stepped,
    Unchanged,
    /// The child has just stalled, after this time without a step.
    Stalled(Duration),
}

/// Judges the checks of one child.
#[derive(Debug, Default)]
pub struct StallDetector {
    /// The checks without a step that a child with a timer is allowed. None if it has no timer.
    idle_limit: Option<u32>,
    steps: u64,
    idle_checks: u32,
    busy_checks: u32,
    stalls: u32,
    /// How many more checks must pass without a stall until the earlier ones are forgotten.
    probation: u32,
}

impl StallDetector {
    /// `longest_wait` is the longest time for which a child with a timer waits for anything.
    #[must_use]
    pub fn new(longest_wait: Option<Duration>) -> Self {
        let checks = |wait: Duration| wait.div_duration_f64(CHECK_INTERVAL).ceil() as u32;
        Self { idle_limit: longest_wait.map(|wait| STALL_CHECKS + checks(wait)), ..Self::default() }
    }

    /// Returns how often the child has stalled in a row.
    #[must_use]
    pub fn stalls(&self) -> u32 {
        self.stalls
    }

    pub fn check(&mut self, sample: Sample) -> Verdict {
        self.probation = self.probation.saturating_sub(1);
        if self.probation == 0 {
            self.stalls = 0;
        }

        if std::mem::replace(&mut self.steps, sample.steps) != sample.steps {
            self.idle_checks = 0;
            self.busy_checks = 0;
            return Verdict::Stepped;
        }

        self.idle_checks = self.idle_checks.saturating_add(1);
        self.busy_checks = if sample.is_busy { self.busy_checks + 1 } else { 0 };
        let is_overdue = self.idle_limit.is_some_and(|limit| self.idle_checks >= limit);
        if self.busy_checks < STALL_CHECKS && !is_overdue {
            return Verdict::Unchanged;
        }

        let checks = if is_overdue { self.idle_checks } else { self.busy_checks };
        self.idle_checks = 0;
        self.busy_checks = 0;
        self.stalls += 1;
        // The restarted child needs as long again to stall in the same way.
        self.probation = 2 * checks;
        Verdict::Stalled(CHECK_INTERVAL * checks)
    }
}
