//! What starts the workflows of a repository's default branch: schedules, runs of other workflows, and events
//! of its forge.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{EventKind, Fence, Release, SinceFormat, Timestamp, WorkflowSummary};

/// The triggers on a repository's default branch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Triggers {
    /// Full ref of the default branch.
    pub git_ref: String,
    pub schedules: Arc<[Schedule]>,
    pub follows: Arc<[WorkflowRunTrigger]>,
    /// The expansion that read these triggers. What an earlier expansion reads is outdated.
    pub read_by: Fence,
    /// All events for which a workflow listens. None if an earlier release read the triggers.
    pub events: SinceFormat<2, Option<Events>>,
    /// The workflows, by path. Empty if an earlier release read the triggers.
    pub workflows: SinceFormat<2, Arc<[WorkflowSummary]>>,
}

/// Events, each with an activity type such as `opened`, or an empty one for all types.
pub type Events = Arc<[(EventKind, String)]>;

impl Triggers {
    /// Keeps only what nodes of `release` know.
    #[must_use]
    pub fn for_release(mut self, release: Release) -> Self {
        if release < Release::SECOND {
            self.events = SinceFormat::default();
            self.workflows = SinceFormat::default();
        }
        self
    }
}

/// A workflow that runs at certain times.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Schedule {
    /// Path of the workflow file.
    pub path: String,
    /// Five cron fields, as written in the workflow file.
    pub cron: String,
    /// IANA name of the time zone. Empty for UTC.
    pub zone: String,
    /// The last time for which the workflow ran, or when the schedule was first seen.
    pub last: Timestamp,
}

/// An entry of [`WorkflowRunTrigger::workflows`] that stands for patterns. The workflow must then be asked about each
/// run.
pub const ANY_WORKFLOW: &str = "*";

/// A workflow that follows the runs of other workflows.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WorkflowRunTrigger {
    /// Path of the workflow file.
    pub path: String,
    /// Names of the workflows to follow. Contains [`ANY_WORKFLOW`] if there are patterns.
    pub workflows: Vec<String>,
    /// Follow when a run is created.
    pub requested: bool,
    /// Follow when a run has finished.
    pub completed: bool,
}
