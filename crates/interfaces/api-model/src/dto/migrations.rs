//! What it takes to move a repository from its forge's own Actions, and how its runs in shadow compare.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How a repository is to run here.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PutMigration {
    /// True to run in shadow: without statuses, notifications and deployments, and with a token that only reads.
    #[serde(default)]
    pub shadow: bool,
    /// True to give runs in shadow the secrets that are stored here.
    #[serde(default)]
    pub secrets: bool,
}

/// How far a repository has moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MigrationState {
    NotEnabled,
    Shadow,
    Enabled,
}

impl MigrationState {
    #[must_use]
    pub fn describe(self) -> &'static str {
        match self {
            Self::NotEnabled => "not enabled",
            Self::Shadow => "in shadow",
            Self::Enabled => "enabled",
        }
    }
}

/// Whether a workflow runs here as it is, needs something first, or has parts that must stay on GitHub.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Readiness {
    Runs,
    Needs,
    Stays,
}

impl Readiness {
    #[must_use]
    pub fn describe(self) -> &'static str {
        match self {
            Self::Runs => "runs here",
            Self::Needs => "needs something",
            Self::Stays => "cannot run whole",
        }
    }
}

/// A repository's move.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct MigrationView {
    /// Full name in the forge.
    pub repo: String,
    /// How far it has moved.
    pub state: MigrationState,
    /// The workflows of its default branch.
    pub workflows: Vec<WorkflowReadinessView>,
    /// What the move copies from the forge, or has just copied, such as `variable REGION`.
    pub copies: Vec<String>,
    /// The secrets to enter. No forge exports their values.
    pub secrets: Vec<MissingSecretView>,
    /// Its runs in shadow beside the forge's own, by workflow.
    pub comparison: Vec<ComparedWorkflowView>,
    /// What could not be read or copied, and what is left to do.
    pub warnings: Vec<String>,
}

/// What a workflow needs here.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct WorkflowReadinessView {
    /// Path of its file.
    pub path: String,
    /// The worst of its notes.
    pub readiness: Readiness,
    /// What it needs or why it cannot run, each with the remedy.
    pub notes: Vec<String>,
}

/// A secret that workflows use and the cluster lacks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MissingSecretView {
    /// Name of the secret.
    pub name: String,
    /// The environment that has it in the forge; null for the repository or its organisation.
    pub environment: Option<String>,
    /// True if the forge has it for the organisation, so that other repositories may need it too.
    pub shared: bool,
}

/// The finished runs of one workflow that both systems have for the same commit and event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ComparedWorkflowView {
    /// Path of its file.
    pub path: String,
    /// Number of pairs of runs that were compared.
    pub runs: u64,
    /// Number of further pairs, which prove nothing because jobs were skipped here.
    pub not_compared: u64,
    /// The pairs whose verdicts differ, newest first.
    pub differences: Vec<DifferenceView>,
    /// Median time of the runs that succeeded in both, here; null if there are none.
    pub millis: Option<u64>,
    /// The same in the forge.
    pub forge_millis: Option<u64>,
}

impl ComparedWorkflowView {
    /// Returns the cells of a table's row after the path: runs, equal verdicts, the two times, and runs not compared.
    #[must_use]
    pub fn cells(&self) -> [String; 5] {
        let time = |millis: Option<u64>| millis.map_or_else(|| "-".to_owned(), common::duration::format);
        let same = self.runs.saturating_sub(self.differences.len() as u64);
        [
            self.runs.to_string(),
            same.to_string(),
            time(self.millis),
            time(self.forge_millis),
            self.not_compared.to_string(),
        ]
    }
}

/// Two runs of one commit with different verdicts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DifferenceView {
    /// ID of the run here.
    pub run: String,
    /// The commit.
    pub commit: String,
    /// The verdict here, in GitHub's words.
    pub conclusion: String,
    /// The verdict in the forge.
    pub forge_conclusion: String,
    /// The page of the forge's run.
    pub forge_url: String,
}

/// Returns the organisation or group that a target such as `acme` or `acme/tools/*` names. None for a repository.
#[must_use]
pub fn migration_owner(target: &str) -> Option<&str> {
    let owner = target.trim_end_matches('*').trim_end_matches('/');
    (owner != target || !target.contains('/')).then_some(owner)
}

impl super::ForgeRepoView {
    /// Ignores case, as forges do.
    #[must_use]
    pub fn belongs_to(&self, owner: &str) -> bool {
        self.name.to_lowercase().starts_with(&format!("{}/", owner.to_lowercase()))
    }
}
