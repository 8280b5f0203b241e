//! What starts the workflows of a repository's default branch: schedules, runs of other workflows, and events
//! of its forge.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Added, ClusterState, EventKind, Fence, Release, RepoId, Timestamp, WorkflowSummary};

/// The triggers on a repository's default branch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Triggers {
    /// Full ref of the default branch.
    pub git_ref: String,
    pub schedules: Arc<[Schedule]>,
    pub follows: Arc<[Follow]>,
    /// The expansion that read these triggers. What an earlier expansion reads is outdated.
    pub read_by: Fence,
    /// All events for which a workflow listens. None if an earlier release read the triggers.
    pub events: Added<2, Option<Events>>,
    /// The workflows, by path. Empty if an earlier release read the triggers.
    pub workflows: Added<2, Arc<[WorkflowSummary]>>,
}

/// Events, each with an activity type such as `opened`, or an empty one for all types.
pub type Events = Arc<[(EventKind, String)]>;

impl Triggers {
    /// Keeps only what nodes of `release` know.
    #[must_use]
    pub fn for_release(mut self, release: Release) -> Self {
        if release < Release::SECOND {
            self.events = Added::default();
            self.workflows = Added::default();
        }
        self
    }
}

impl ClusterState {
    /// Whether a workflow of the default branch listens for events of this kind and activity type. None if that
    /// is not known: the branch was not pushed yet, or its last push is still being read.
    #[must_use]
    pub fn listens(&self, repo: RepoId, kind: EventKind, action: &str) -> Option<bool> {
        let triggers = self.triggers.get(&repo)?;
        let events = triggers.events.as_ref()?;
        let is_changing = self.pending_deliveries.iter().any(|(id, ())| {
            self.deliveries.get(id).is_some_and(|one| {
                one.repo == repo && one.event.kind == EventKind::Push && one.event.git_ref == triggers.git_ref
            })
        });
        let is_heard =
            |(of, asked): &(EventKind, String)| *of == kind && (asked.is_empty() || asked == action);
        (!is_changing).then(|| events.iter().any(is_heard))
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

/// An entry of [`Follow::workflows`] that stands for patterns. The workflow must then be asked about each
/// run.
pub const ANY_WORKFLOW: &str = "*";

/// A workflow that follows the runs of other workflows.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Follow {
    /// Path of the workflow file.
    pub path: String,
    /// Names of the workflows to follow. Contains [`ANY_WORKFLOW`] if there are patterns.
    pub workflows: Vec<String>,
    /// Follow when a run is created.
    pub requested: bool,
    /// Follow when a run has finished.
    pub completed: bool,
}
