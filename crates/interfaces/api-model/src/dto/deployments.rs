//! The history of an environment, and what a deployment would change.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A job that has an environment.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentView {
    /// ID of the job.
    pub job: String,
    /// Display name of the job.
    pub name: String,
    /// Name of the environment, as the workflow writes it.
    pub environment: String,
    /// Number of the job's run in its repository.
    pub run_number: u64,
    /// Title of that run.
    pub title: String,
    /// Full ref that the run builds.
    #[serde(rename = "ref")]
    pub git_ref: String,
    /// Commit that the run builds.
    pub commit: String,
    /// Who pushed, dispatched or reran the run.
    pub sender: String,
    /// Who approved the job; null if nobody has.
    pub approved_by: Option<String>,
    /// What the approver wrote; missing if nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// The job's `environment.url`; missing until the job has reported one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Outcome of the job, or its state while it has none.
    pub status: String,
    /// True for the environment's deployment that has succeeded last.
    pub is_current: bool,
    /// Time when the job finished; null before that.
    pub finished_at: Option<u64>,
}

/// What a job would change in its environment if it ran now.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentPreview {
    /// Name of the environment.
    pub environment: String,
    /// The job's commit, with its checks.
    pub verdict: super::VerdictView,
    /// The environment's last successful deployment; null if none is on record.
    pub current: Option<DeploymentView>,
    /// The commits between that deployment and the job; null without one, or if a warning says why.
    pub changes: Option<CommitChanges>,
    /// Reasons to think twice, the most serious first.
    pub warnings: Vec<DeploymentWarning>,
}

/// How one commit differs from another.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct CommitChanges {
    /// The commits that the environment would get.
    pub added: CommitList,
    /// The commits that it would lose.
    pub removed: CommitList,
}

/// A range of commits.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct CommitList {
    /// Number of commits.
    pub total: u64,
    /// The newest 50, each before its parents.
    pub items: Vec<CommitView>,
}

/// A commit as git describes it.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct CommitView {
    /// Full id of the commit.
    pub id: String,
    /// The author's name, which nobody has verified.
    pub author: String,
    /// The subject of its message.
    pub title: String,
}

/// A reason to think twice about a deployment.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentWarning {
    /// The reason for programs, such as `checks_failed` or `goes_back`.
    pub code: String,
    /// The reason for people.
    pub message: String,
    /// True if the checks or the commits are known to be wrong.
    pub is_serious: bool,
}
