//! Changes to runs, jobs and nodes, recorded while an entry is applied. The API publishes them as events.
//!
//! Changes are not part of the state. They contain no strings, so recording a change is cheap.

use std::fmt;
use std::str::FromStr;

use crate::{JobId, JobState, LogIndex, NodeId, Outcome, ParseIdError, RepoId, RunId, Timestamp};

/// A change's position in the cluster's history. The same on all nodes. Shown as `INDEX-ORDINAL`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChangeId {
    pub index: LogIndex,
    /// Position among the changes of the entry, from 0.
    pub ordinal: u32,
}

impl ChangeId {
    /// Returns an id that sorts after all changes of the entry at `index`.
    #[must_use]
    pub fn end_of(index: LogIndex) -> Self {
        Self { index, ordinal: u32::MAX }
    }
}

impl fmt::Display for ChangeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.index, self.ordinal)
    }
}

impl FromStr for ChangeId {
    type Err = ParseIdError;
    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let bad = || ParseIdError::new("event id", s, "INDEX-ORDINAL, as in 1207-0");
        let (index, ordinal) = s.split_once('-').ok_or_else(bad)?;
        Ok(Self { index: index.parse().map_err(|_| bad())?, ordinal: ordinal.parse().map_err(|_| bad())? })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change {
    pub id: ChangeId,
    /// The replicated time at which the entry was applied.
    pub at: Timestamp,
    pub subject: ChangeSubject,
}

/// What changed, with its values after the change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeSubject {
    Run {
        run: RunId,
        repo: Option<RepoId>,
        how: RunChange,
    },
    Job {
        job: JobId,
        state: JobState,
        /// Number of the current or last attempt. 0 before the first one.
        attempt: u16,
        /// The node of the current or last attempt. Meaningless if `attempt` is 0.
        node: NodeId,
        how: JobChange,
    },
    Node {
        node: NodeId,
        drains: bool,
        how: NodeChange,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunChange {
    /// Comes before all changes of the run's jobs.
    Created,
    AwaitsApproval,
    Approved,
    Paused,
    Resumed,
    CancelRequested,
    /// Comes after all changes of the run's jobs. Also ends a pause, or the wait for an approval.
    Finished(Outcome),
    /// Retention removed the run and its jobs.
    Removed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobChange {
    /// The job was created, or its state changed.
    State,
    /// A partial rerun created the job as finished, with the results of the earlier run.
    Reused,
    AwaitsReview,
    Approved,
    /// A placed or running job, or an open group, was asked to stop.
    CancelRequested,
    Paused,
    Resumed,
    /// The job's node reported step progress.
    Steps,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeChange {
    /// The node is new, has restarted, or is back after it was lost.
    Registered,
    /// A drain began or ended, or its deadline changed.
    Drain,
    Lost,
    Removed,
}
