//! How long a run lets later runs go first, with all constants of that order (docs/adr/0088).
//!
//! `apply` reads the delays and the size of a turn, so changing a released one needs a capability.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::Timestamp;

const MINUTE: u64 = 60_000;

/// The delay of work that nobody waits for. No other delay is as long.
pub const MAX_DELAY_MILLIS: u64 = 180 * MINUTE;
/// A run starts this many jobs in a row. Most pull requests fit, so they end one after the other.
pub const JOBS_PER_TURN: usize = 12;
/// A larger run has longer turns, because the end of each one moves all its waiting jobs.
const MAX_TURNS: usize = 16;
/// What a job without history adds to the size of its run.
pub const UNKNOWN_JOB_SECONDS: u64 = 120;
/// No job adds less, so that many short jobs still make a large run.
pub const MIN_JOB_SECONDS: u64 = 60;
/// The head start of a job that has failed before. That of a long path is always shorter.
pub const FAILED_HEAD_START_MILLIS: u64 = 10_000;

/// Who waits for a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Urgency {
    /// A maintainer has moved it forward.
    Prioritized,
    /// Its workflow gives a job a positive priority.
    Stated,
    Awaited,
    /// A push to a protected branch, or an event for which nobody is known to wait.
    Routine,
    Fork,
    Scheduled,
    /// A newer commit of its ref runs the same workflow.
    Replaced,
    /// Its pull request is closed, or its branch is deleted.
    Abandoned,
    Background,
}

impl Urgency {
    /// Returns the part of a run's delay that does not depend on its size.
    #[must_use]
    pub fn base_millis(self) -> u64 {
        match self {
            Self::Prioritized | Self::Stated | Self::Awaited => 0,
            Self::Routine => 5 * MINUTE,
            // This is the longest delay of those above, so a fork overtakes none of them.
            Self::Fork => 45 * MINUTE,
            Self::Scheduled => 90 * MINUTE,
            Self::Replaced | Self::Abandoned | Self::Background => MAX_DELAY_MILLIS,
        }
    }

    /// Returns the delay for jobs that take `seconds` in total.
    #[must_use]
    pub fn size_millis(self, seconds: u64) -> u64 {
        match self {
            Self::Awaited | Self::Fork | Self::Scheduled => seconds.saturating_mul(500).min(30 * MINUTE),
            Self::Routine => seconds.saturating_mul(1500).min(40 * MINUTE),
            Self::Replaced | Self::Abandoned => 40 * MINUTE,
            Self::Prioritized | Self::Stated | Self::Background => 0,
        }
    }

    /// Returns a job's weight when the jobs of a busy node share its CPUs.
    #[must_use]
    pub fn cpu_weight_millis(self, reserved_millis: u32) -> u32 {
        match self {
            Self::Prioritized | Self::Stated | Self::Awaited | Self::Routine | Self::Fork => reserved_millis,
            // A smaller weight would gain little more, and could make such jobs reach their timeouts.
            Self::Scheduled | Self::Replaced | Self::Abandoned | Self::Background => reserved_millis / 4,
        }
    }
}

/// Returns how many jobs a run of this size starts in a row.
#[must_use]
pub fn jobs_per_turn(jobs: u16) -> usize {
    usize::from(jobs).div_ceil(MAX_TURNS).max(JOBS_PER_TURN)
}

/// What the proposer of a run has found out for its place in the queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct QueueHints {
    /// How long its jobs take on average.
    pub job_seconds: u64,
    /// The total time of the event's other small runs, because a verdict needs those too.
    pub sibling_seconds: u64,
    /// The sorted hashes of the keys of the jobs that have last failed on its ref, and of those that they need.
    pub failed_jobs: Vec<u64>,
    /// Hashes of what the run may deploy or publish to. Runs with a common target keep their order.
    pub targets: Vec<u64>,
}

/// A run's place among the runs of its repository.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RunOrder {
    pub hints: Arc<QueueHints>,
    pub urgency: Urgency,
    /// From when its jobs count as waiting. None under `OldRule::ArrivalOrder`.
    pub since: Option<Timestamp>,
    /// How many jobs it has started. Counted only if it needs more than one turn.
    pub started: u16,
}

impl RunOrder {
    #[must_use]
    pub fn keeps_order(&self) -> bool {
        !self.hints.targets.is_empty()
    }

    /// Returns the delay of a run that has this many jobs to start.
    #[must_use]
    pub fn first_delay_millis(&self, jobs: usize) -> u64 {
        let seconds = self.seconds_of(jobs).saturating_add(self.hints.sibling_seconds);
        (self.urgency.base_millis() + self.urgency.size_millis(seconds)).min(MAX_DELAY_MILLIS)
    }

    /// Returns the delay after a turn that has left this many jobs.
    #[must_use]
    pub fn next_delay_millis(&self, jobs: usize) -> u64 {
        self.urgency.size_millis(self.seconds_of(jobs))
    }

    fn seconds_of(&self, jobs: usize) -> u64 {
        self.hints.job_seconds.saturating_mul(jobs as u64)
    }
}
