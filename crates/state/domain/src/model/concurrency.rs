//! Concurrency groups: one run or job of a group runs, and the others wait.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{RepoId, RunId};

/// Identifies a group: its repository, and its name in lower case.
pub type GroupId = (RepoId, Arc<str>);

/// A run or job that holds or waits for a concurrency group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GroupMember {
    pub run: RunId,
    /// Index of the job. None for the run as a whole.
    pub job: Option<u16>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ConcurrencyGroup {
    /// The run or job that may run now.
    pub holder: GroupMember,
    /// The runs and jobs waiting for the group. The first is the next holder.
    pub waiting: Arc<[GroupMember]>,
}
