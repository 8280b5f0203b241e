//! How jobs, attempts, runs and steps end.

use serde::{Deserialize, Serialize};

/// How a job, attempt, run or step ended. Never changes once set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Outcome {
    /// Every step succeeded, except those that may fail.
    Succeeded,
    /// A step failed, the container could not start, or the workflow file is wrong.
    Failed,
    Cancelled,
    TimedOut,
    /// The condition was false.
    Skipped,
    /// The node was lost, and no attempts are left.
    Lost,
}

impl Outcome {
    /// Returns true for `Failed`, `TimedOut` and `Lost`.
    #[must_use]
    pub fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::TimedOut | Self::Lost)
    }

    /// Returns the name used in the API, logs and metrics. Clients depend on these names.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::TimedOut => "timed_out",
            Self::Skipped => "skipped",
            Self::Lost => "lost",
        }
    }
}
