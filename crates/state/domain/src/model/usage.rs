//! What jobs use of their machines, and what workflows cost.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{RepoId, Resources, SinceFormat};

/// What the job's own container has used. Its services and its Docker engine do not count.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ResourceUse {
    /// The time that the samples cover.
    pub millis: u64,
    pub processor_millis: u64,
    /// What the attempt was allowed to use. 0 means no limit.
    pub limits: Resources,
    /// For equal parts of the time, the average of the CPUs and the peak of the memory. Cached files do not count.
    pub samples: Box<[Resources]>,
}

impl ResourceUse {
    pub const MAX_SAMPLES: usize = 30;

    /// Returns the highest values of all samples.
    #[must_use]
    pub fn peak(&self) -> Resources {
        self.samples.iter().copied().fold(Resources::default(), Resources::larger_of)
    }
}

impl Resources {
    #[must_use]
    pub fn larger_of(self, other: Self) -> Self {
        Self {
            cpu_millis: self.cpu_millis.max(other.cpu_millis),
            memory_mib: self.memory_mib.max(other.memory_mib),
        }
    }
}

/// Sorts by month, so that the oldest record is the first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct UsageKey {
    /// In UTC, as `2026-03`.
    pub month: Arc<str>,
    /// None for ad hoc jobs.
    pub repo: Option<RepoId>,
    /// The workflow's file. Empty for ad hoc jobs, and for the workflows beyond a repository's limit.
    pub path: Arc<str>,
}

/// The sums of the attempts that ended in one month.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Usage {
    /// The last name of the repository, for when it has been removed.
    pub repo_name: String,
    pub attempts: u64,
    /// From the placement of each attempt to its end.
    pub machine_millis: u64,
    /// In the queue, while only a node was missing.
    pub waiting_millis: u64,
    pub processor_millis: u64,
    /// This and `failed` leave out cancelled attempts, and those before release 0.5.
    pub succeeded: SinceFormat<5, u64>,
    pub failed: SinceFormat<5, u64>,
}
