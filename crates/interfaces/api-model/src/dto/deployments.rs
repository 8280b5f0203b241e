//! The history of an environment, and what a deployment would change.

use std::collections::BTreeMap;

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
    /// True for the environment's deployment that has succeeded last, and for the other successes of its run.
    pub is_current: bool,
    /// Time when the job finished; null before that.
    pub finished_at: Option<u64>,
    /// True for the deployment to which the environment's next rollback would go.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_previous: bool,
    /// True if a check after it has failed, such as a smoke test of its environment.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_failed_check: bool,
    /// True if it has succeeded, but another job of its run for the same environment has not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
    /// Set if this deployment is a rollback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<RollbackView>,
    /// Set if it was rejected, overtaken or rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fate: Option<DeploymentFate>,
    /// The SHA-256 of the manifest of each artifact that the job has downloaded, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub artifacts: BTreeMap<String, String>,
    /// What tells it from other deployments of its run's commit.
    #[serde(default)]
    pub record: DeploymentRecord,
    /// Why a rollback to it would be refused, although it has succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_refusal: Option<String>,
}

impl DeploymentView {
    /// Returns the commit that the environment has got.
    #[must_use]
    pub fn deployed_commit(&self) -> &str {
        self.record.commit.as_deref().unwrap_or(&self.commit)
    }
}

/// What a deployment has, besides its run's commit and its artifacts.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentRecord {
    /// Display name of the job, after those of the jobs that call its workflow, as in `deploy (eu) / go`.
    pub full_name: String,
    /// `github.run_number` of its run.
    pub build: u64,
    /// `github.run_attempt` of its run. For a rollback, that of the run which it repeats, if that is known.
    pub attempt: u32,
    /// The inputs of the dispatch, and those of the job's called workflow.
    pub inputs: BTreeMap<String, String>,
    /// The matrix values of the job, and of the jobs that call its workflow.
    pub matrix: BTreeMap<String, String>,
    /// The checkouts that have another commit than the run's.
    pub checkouts: Vec<CheckoutView>,
    /// Set if the job has no artifact, and has checked out only this commit of its repository in place of the run's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
}

impl DeploymentRecord {
    /// Names the run, as in `build 3` or `build 3, attempt 2`.
    #[must_use]
    pub fn describe_build(&self) -> String {
        match self.attempt {
            attempt @ 2.. => format!("build {}, attempt {attempt}", self.build),
            _ => format!("build {}", self.build),
        }
    }

    /// Returns the matrix values, the inputs and the checkouts, as in `region=eu` or `acme/lib@v1 at 0123abc`.
    #[must_use]
    pub fn describe_values(&self) -> Vec<String> {
        let inputs = self.inputs.iter().filter(|(name, value)| self.matrix.get(*name) != Some(*value));
        let values = self.matrix.iter().chain(inputs).filter(|(_, value)| !value.is_empty());
        let values = values.map(|(name, value)| format!("{name}={value}"));
        values.chain(self.checkouts.iter().map(CheckoutView::describe)).collect()
    }
}

/// A commit that a job has checked out.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct CheckoutView {
    /// `OWNER/NAME`; null for the run's own repository.
    pub repository: Option<String>,
    /// The `ref` that the step gave; may be empty.
    #[serde(rename = "ref")]
    pub git_ref: String,
    /// Full id of the commit.
    pub commit: String,
}

impl CheckoutView {
    fn describe(&self) -> String {
        let git_ref = self.git_ref.strip_prefix("refs/heads/").unwrap_or(&self.git_ref);
        let git_ref = Some(git_ref).filter(|name| !name.is_empty() && !self.commit.starts_with(name));
        let place = Vec::from_iter(self.repository.as_deref().into_iter().chain(git_ref)).join("@");
        let place = if place.is_empty() { "checkout" } else { &place };
        format!("{place} at {:.7}", self.commit)
    }
}

/// What a rollback repeats, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RollbackView {
    /// ID of the job that it repeats.
    pub to: String,
    /// The environment that it changes.
    pub environment: String,
    /// What its sender wrote; may be empty.
    pub reason: String,
}

impl From<&domain::Rollback> for RollbackView {
    fn from(rollback: &domain::Rollback) -> Self {
        Self {
            to: rollback.to.to_string(),
            environment: rollback.environment.clone(),
            reason: rollback.reason.clone(),
        }
    }
}

/// Why a deployment has not reached its environment, or has left it early.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentFate {
    /// `rejected`, `overtaken` or `rolled_back`.
    pub code: String,
    /// Who or what has caused it, for people.
    pub message: String,
}

/// What a job would change in its environment if it ran now.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentPreview {
    /// Name of the environment.
    pub environment: String,
    /// The commit that the job would deploy, with its checks.
    pub verdict: super::VerdictView,
    /// The last successful deployment that the job replaces, such as that of its region; null if none is on record.
    pub current: Option<DeploymentView>,
    /// The commits between that deployment and the job; null without one, or if a warning says why.
    pub changes: Option<CommitChanges>,
    /// Reasons to think twice, the most serious first.
    pub warnings: Vec<DeploymentWarning>,
    /// Set if the job is a rollback, or the preview is for one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<RollbackView>,
    /// For the preview of a rollback, the names of all jobs that it may start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub starts: Vec<String>,
    /// The outputs that the job gets from the jobs that it needs, by `JOB.NAME`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub outputs: BTreeMap<String, String>,
    /// What the job would deploy. Its checkouts are those of a rollback, or the branches that are not at the run's commit.
    #[serde(default)]
    pub record: DeploymentRecord,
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
