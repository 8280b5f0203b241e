//! Variables and environments of repositories as the API shows them.

use std::collections::BTreeMap;

use domain::Environment;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::secrets::SECRET_NAME;

/// A variable to store.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PutVariable {
    /// Value of the variable: at most 48 KiB of text, and 256 KiB for all variables of a repository.
    #[schemars(length(max = 49_152))]
    pub value: String,
}

/// A variable of a repository.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct VariableView {
    /// Name of the variable.
    #[schemars(extend("pattern" = SECRET_NAME))]
    pub name: String,
    /// Value of the variable. It is not secret.
    pub value: String,
}

/// One page of a list.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
// Generated clients know the type by this name.
#[schemars(rename = "PageOfVariableView")]
pub struct VariableList {
    /// Entries of the page.
    pub items: Vec<VariableView>,
    /// Cursor of the next page; null on the last page.
    pub next: Option<String>,
    /// The variables that the repository gets from prefixes of its name, each with its prefix. Its own variables of the
    /// same name override them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inherited: BTreeMap<String, String>,
}

/// Answer to storing a variable.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VariablePut")]
pub struct PutVariableReply {
    /// Name of the variable.
    #[schemars(extend("pattern" = SECRET_NAME))]
    pub name: String,
    /// True if the variable existed before.
    pub existed: bool,
    /// What may be a mistake, such as a prefix that matches no repository.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Answer to removing a variable.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct VariableRemoved {
    /// Name of the variable.
    #[schemars(extend("pattern" = SECRET_NAME))]
    pub removed: String,
}

/// An environment to register or to change. Omitted fields stay as they are.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PutEnvironment {
    /// True if jobs for this environment wait for approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "bool")]
    pub approval: Option<bool>,
    /// True if whoever pushed, dispatched or reran a run cannot approve its jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prevent_self_review: Option<bool>,
    /// Branches and full refs whose runs may use the environment. Patterns may use `*`, `**` and a leading
    /// `!`. Empty allows all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refs: Option<Vec<String>>,
    /// Seconds that the environment's jobs wait before they start, at most 2592000 (30 days).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = domain::limits::MAX_WAIT_SECONDS))]
    pub wait_seconds: Option<u32>,
    /// Who may approve and reject the environment's jobs: names of people, `group:NAME` or `token:NAME`. Empty
    /// allows every developer. A list turns `approval` on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reviewers: Option<Vec<String>>,
}

/// An environment of a repository.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct EnvironmentView {
    /// Name of the environment. Jobs can write it in upper or lower case.
    pub name: String,
    /// True if jobs for this environment wait for approval.
    pub approval: bool,
    /// True if whoever pushed, dispatched or reran a run cannot approve its jobs.
    pub prevent_self_review: bool,
    /// Patterns of the refs whose runs may use the environment; empty for all.
    pub refs: Vec<String>,
    /// Seconds that the environment's jobs wait before they start.
    pub wait_seconds: u32,
    /// Who may approve and reject the environment's jobs; empty for every developer.
    pub reviewers: Vec<String>,
    /// The reviewers that cannot approve, with the reasons, and whether anybody is left who can.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Time when the environment was registered or last changed.
    pub changed_at: u64,
}

impl EnvironmentView {
    #[must_use]
    pub fn from_state(
        state: &cluster_state::ClusterState,
        environment: &Environment,
        warnings: Vec<String>,
    ) -> Self {
        Self {
            name: environment.name.to_string(),
            approval: environment.approval,
            prevent_self_review: *environment.prevent_self_review,
            refs: environment.refs.to_vec(),
            wait_seconds: *environment.wait_seconds,
            reviewers: environment.reviewers.iter().map(|one| state.principal_name(one)).collect(),
            warnings,
            changed_at: environment.changed_at.0,
        }
    }

    /// Names the stored rules that have no effect, because the environment needs no approval.
    #[must_use]
    pub fn describe_unused_rules(&self) -> Option<&'static str> {
        match (self.approval, !self.reviewers.is_empty(), self.prevent_self_review) {
            (true, ..) | (false, false, false) => None,
            (false, true, true) => {
                Some("its reviewers are not asked, and preventing self-review has no effect")
            }
            (false, true, false) => Some("its reviewers are not asked"),
            (false, false, true) => Some("preventing self-review has no effect"),
        }
    }

    #[must_use]
    pub fn describe_approval(&self) -> &'static str {
        match (self.approval, self.prevent_self_review) {
            (true, true) => "by somebody else",
            (true, false) => "needed",
            (false, _) => "-",
        }
    }
}

/// Answer to registering or changing an environment.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "EnvironmentPut")]
pub struct PutEnvironmentReply {
    /// Name of the environment.
    pub name: String,
    /// True if the environment existed before.
    pub existed: bool,
    /// Says which rules have no effect, or refuse more than they seem to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Answer to removing an environment.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct EnvironmentRemoved {
    /// Name of the environment.
    pub removed: String,
    /// Names the jobs that were waiting, and have failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
