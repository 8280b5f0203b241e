//! The history of an environment.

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
    /// Outcome of the job, or its state while it has none.
    pub status: String,
    /// True for the environment's deployment that has succeeded last.
    pub is_current: bool,
    /// Time when the job finished; null before that.
    pub finished_at: Option<u64>,
}
