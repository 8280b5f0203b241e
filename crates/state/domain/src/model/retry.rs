//! Decides whether and when a job is tried again after an unsuccessful attempt.

use std::time::Duration;

use common::Backoff;
use serde::{Deserialize, Serialize};

use crate::{Outcome, SinceFormat, limits};

/// A job's settings for retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Retry {
    /// Maximum number of attempts, 1 to [`limits::MAX_ATTEMPTS`]. An attempt that was withdrawn before it
    /// began does not count.
    pub attempts: u16,
    /// Seconds to wait after a failure, 0 to [`limits::MAX_BACKOFF_SECONDS`]. Doubles with each further
    /// failure.
    pub backoff_seconds: u32,
    /// Retry if the attempt was lost. There is no backoff, and another node is preferred.
    pub lost: bool,
    /// Retry if the attempt failed, once the backoff has passed.
    pub failed: bool,
    /// Retry if the attempt timed out, once the backoff has passed.
    pub timed_out: bool,
    /// True if the workflow file has these settings, false for the defaults.
    pub is_explicit: SinceFormat<4, bool>,
}

impl Default for Retry {
    fn default() -> Self {
        Self::only_on_loss(limits::MAX_ATTEMPTS)
    }
}

impl Retry {
    /// Retries only lost attempts, up to this many attempts in total.
    #[must_use]
    pub fn only_on_loss(attempts: u16) -> Self {
        Self {
            attempts,
            backoff_seconds: 0,
            lost: true,
            failed: false,
            timed_out: false,
            is_explicit: false.into(),
        }
    }

    /// Returns whether the workflow file itself asks for another attempt after a loss.
    #[must_use]
    pub fn asks_after_loss(&self) -> bool {
        *self.is_explicit && self.lost
    }

    /// Returns whether to retry after an attempt that ended with `outcome`. `counted` is the number of
    /// unsuccessful attempts, including that attempt.
    pub fn should_retry(&self, outcome: Outcome, counted: u16) -> bool {
        let covered = match outcome {
            Outcome::Lost => self.lost,
            Outcome::Failed => self.failed,
            Outcome::TimedOut => self.timed_out,
            Outcome::Succeeded | Outcome::Cancelled | Outcome::Skipped => false,
        };
        covered && counted < self.attempts
    }

    /// Returns the backoff after the given number of failures, which is at least 1.
    pub fn backoff_millis(&self, failures: u16) -> u64 {
        let [first, limit] = [self.backoff_seconds, limits::MAX_BACKOFF_SECONDS]
            .map(|seconds| Duration::from_secs(seconds.into()));
        Backoff::new(first, limit).delay(failures.saturating_sub(1).into()).as_millis() as u64
    }
}
