//! Changes of runs, jobs and nodes as the API shows them.

use cluster_state::ClusterState;
use domain::{
    Change, ChangeId, ChangeSubject, JobChange, JobState, NodeChange, NodeId, RepoId, RunChange, RunId,
    Timestamp,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::{self, EVENT_ID, EVENT_TYPES, JOB_ID, JOB_STATES, NODE_ID, ULID};
use super::outcome;

/// A change of a run, a job or a node. Fields that do not apply are omitted. So are the details of runs and
/// repositories that were removed after the change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventView {
    /// ID of the event, the same on all nodes.
    #[schemars(extend("pattern" = EVENT_ID))]
    pub id: String,
    /// What happened. `gap` means that events are missing before this one.
    #[serde(rename = "type")]
    #[schemars(extend("enum" = EVENT_TYPES))]
    pub kind: String,
    /// Time of the change.
    pub at: u64,
    /// Name of the repository.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repo: Option<String>,
    /// ID of the run.
    #[schemars(extend("pattern" = ULID))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<String>,
    /// Number of the run in its repository.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
    /// Name of the workflow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workflow: Option<String>,
    /// Ref of the run; missing for a trial or a warm-up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub git_ref: Option<String>,
    /// Commit that the run is for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// ID of the job.
    #[schemars(extend("pattern" = JOB_ID))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// Display name of the job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job_name: Option<String>,
    /// State of the job after the change.
    #[schemars(extend("enum" = JOB_STATES))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// Number of the job's current or last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u16>,
    /// Outcome of the job or, for `run.finished`, of the run.
    #[schemars(schema_with = "names::outcome")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<String>,
    /// ID of the node that changed, or of the node that the job's attempt was placed on.
    #[schemars(extend("pattern" = NODE_ID))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Name of the node in `node`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_name: Option<String>,
    /// Only for node events: true if the node is being drained or stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<bool>,
}

impl EventView {
    /// Builds the event for a change. `state` may be newer than the change, so it only supplies names and
    /// other fixed details.
    #[must_use]
    pub fn from_state(state: &ClusterState, change: &Change) -> Self {
        let (subject, what) = Self::type_parts(change.subject);
        let mut view = Self {
            id: change.id.to_string(),
            kind: format!("{subject}.{what}"),
            at: change.at.0,
            ..Self::default()
        };
        match change.subject {
            ChangeSubject::Run { run, repo, how } => {
                view.add_run(state, run, repo);
                if let RunChange::Finished(ended) = how {
                    view.outcome = Some(outcome(ended));
                }
            }
            ChangeSubject::Job { job, state: after, attempt, node, .. } => {
                view.add_run(state, job.run, state.repo_of(job.run));
                view.job = Some(job.to_string());
                view.job_name = state.jobs.get(&job).map(|job| job.name.to_string());
                view.state = Some(after.as_str().to_owned());
                if let JobState::Finished(ended) = after {
                    view.outcome = Some(outcome(ended));
                }
                if attempt > 0 {
                    view.attempt = Some(attempt);
                    view.add_node(state, node);
                }
            }
            ChangeSubject::Node { node, drains, .. } => {
                view.add_node(state, node);
                view.drain = Some(drains);
            }
        }
        view
    }

    /// Builds a `gap` event, which tells the client that events up to `until` are missing.
    #[must_use]
    pub fn gap(until: ChangeId, at: Timestamp) -> Self {
        Self { id: until.to_string(), kind: "gap".to_owned(), at: at.0, ..Self::default() }
    }

    /// Returns the two halves of an event type, such as `("run", "created")` for `run.created`.
    #[must_use]
    pub fn type_parts(subject: ChangeSubject) -> (&'static str, &'static str) {
        match subject {
            ChangeSubject::Run { how, .. } => (
                "run",
                match how {
                    RunChange::Created => "created",
                    RunChange::AwaitsApproval => "needs_approval",
                    RunChange::Approved => "approved",
                    RunChange::Paused => "paused",
                    RunChange::Resumed => "resumed",
                    RunChange::CancelRequested => "cancel_requested",
                    RunChange::Finished(_) => "finished",
                    RunChange::Removed => "removed",
                },
            ),
            ChangeSubject::Job { how, state, .. } => (
                "job",
                match how {
                    JobChange::State => state.as_str(),
                    JobChange::Reused => "reused",
                    JobChange::AwaitsReview => "needs_approval",
                    JobChange::Approved => "approved",
                    JobChange::CancelRequested => "cancel_requested",
                    JobChange::Paused => "paused",
                    JobChange::Resumed => "resumed",
                    JobChange::Steps => "steps",
                },
            ),
            ChangeSubject::Node { how, .. } => (
                "node",
                match how {
                    NodeChange::Registered => "registered",
                    NodeChange::Drain => "drain",
                    NodeChange::Lost => "lost",
                    NodeChange::Removed => "removed",
                },
            ),
        }
    }

    fn add_run(&mut self, state: &ClusterState, id: RunId, repo: Option<RepoId>) {
        self.run = Some(id.to_string());
        self.repo = repo.and_then(|repo| state.repos.get(&repo)).map(|repo| repo.name.to_string());
        if let Some(run) = state.runs.get(&id) {
            let filled = |text: &str| (!text.is_empty()).then(|| text.to_owned());
            self.number = Some(run.number);
            self.workflow = filled(&run.name);
            self.git_ref = filled(&run.event.git_ref);
            self.commit = filled(&run.event.commit);
            // A program that acts on the runs of a branch must not act on somebody's experiment, or on a warm-up.
            self.git_ref.take_if(|_| run.event.is_trial() || run.event.warm_up.is_some());
        }
    }

    fn add_node(&mut self, state: &ClusterState, id: NodeId) {
        self.node = Some(id.to_string());
        self.node_name = state.last_name_of(id).map(ToString::to_string);
    }
}
