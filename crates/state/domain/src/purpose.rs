//! Why a run exists, and what follows from that.

use serde::{Deserialize, Serialize};

use crate::{AttemptId, JobId, WarmUpWork};

/// A rerun has the purpose of the run that it repeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunPurpose {
    /// Builds a commit for an event or a person, or runs an ad hoc job.
    Build,
    /// Tries changes that were not pushed.
    Trial,
    /// Builds a commit beside the forge's own CI, only to be compared with it.
    Shadow,
    /// Repeats the set-up of this job, to store a snapshot of it.
    Snapshot(JobId),
    /// Repeats this attempt, to check its artifacts.
    Rebuild(AttemptId),
    /// Runs one set-up of a base branch, to store a snapshot for new branches and pull requests.
    WarmUp(WarmUpWork),
    /// Repeats an earlier deployment with the same files. It says nothing about its commit, and no workflow follows it.
    Rollback,
}

impl RunPurpose {
    /// Returns the job of another run that a side run repeats.
    #[must_use]
    pub fn repeated_job(self) -> Option<JobId> {
        match self {
            Self::Build | Self::Trial | Self::Shadow | Self::WarmUp(_) | Self::Rollback => None,
            Self::Snapshot(job) | Self::Rebuild(AttemptId { job, .. }) => Some(job),
        }
    }

    /// Returns whether the run only serves other runs. Such a run takes no number, is not listed, and cannot be rerun.
    #[must_use]
    pub fn is_side_run(self) -> bool {
        matches!(self, Self::Snapshot(_) | Self::Rebuild(_) | Self::WarmUp(_))
    }

    #[must_use]
    pub fn builds_snapshot(self) -> bool {
        matches!(self, Self::Snapshot(_) | Self::WarmUp(WarmUpWork::Setup))
    }

    /// Returns whether the run's result is that of its commit. Only such a run sends statuses.
    #[must_use]
    pub fn reports_result(self) -> bool {
        self == Self::Build
    }

    /// Returns whether people hear of the run's failure and reviews, and the forge of its deployments.
    #[must_use]
    pub fn notifies(self) -> bool {
        matches!(self, Self::Build | Self::Rollback)
    }

    /// Returns whether `workflow_run` follows the run.
    #[must_use]
    pub fn starts_workflows(self) -> bool {
        matches!(self, Self::Build | Self::Shadow)
    }

    /// Returns whether the run's jobs may read caches. A rebuild must not take what it is to make from one.
    #[must_use]
    pub fn uses_caches(self) -> bool {
        !matches!(self, Self::Rebuild(_))
    }

    /// Returns whether the run's jobs may get secrets and tokens at all. Other runs start from a snapshot, so it must
    /// contain none. A warm-up must be unable to publish.
    #[must_use]
    pub fn may_get_credentials(self) -> bool {
        !matches!(self, Self::Snapshot(_) | Self::WarmUp(_))
    }

    #[must_use]
    pub fn snapshot_origin(self) -> Option<JobId> {
        if let Self::Snapshot(job) = self { Some(job) } else { None }
    }

    #[must_use]
    pub fn rebuild_origin(self) -> Option<AttemptId> {
        if let Self::Rebuild(attempt) = self { Some(attempt) } else { None }
    }
}

/// How a rerun differs from the run that it repeats.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RerunOptions {
    /// Whether the jobs ignore snapshots of their set-ups.
    pub is_fresh: bool,
    /// Turns on debug logging, and keeps each failed attempt for this many seconds (docs/adr/0042).
    pub debug_seconds: Option<u32>,
}
