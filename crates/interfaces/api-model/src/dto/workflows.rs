//! The workflows of a repository's default branch as the API shows them.

use domain::DispatchInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A workflow file on the default branch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WorkflowView {
    /// Path of the file.
    pub path: String,
    /// Name of the workflow.
    pub name: String,
    /// Events that start the workflow, such as `push`; empty if the file is invalid.
    pub events: Vec<String>,
    /// Schedules that start the workflow.
    pub schedules: Vec<ScheduleView>,
    /// True if the workflow can be started manually.
    pub dispatch: bool,
    /// Inputs for a manual start.
    pub inputs: Vec<InputView>,
    /// True if `inputs` is empty because they are too large to store. The workflow still takes them.
    pub inputs_omitted: bool,
    /// True if the workflow is switched off, and starts no runs.
    pub disabled: bool,
    /// How it stands on the default branch: `passed`, `passed_in_part`, `failed` or `invalid`; missing without a result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<String>,
}

impl WorkflowView {
    /// Names the workflows that now send the status of the disabled one alone. A status is named after its workflow.
    #[must_use]
    pub fn shared_status_warnings(all: &[Self], disabled: &str) -> Vec<String> {
        let name = all.iter().find(|one| one.path == disabled).map(|one| one.name.to_lowercase());
        let has_same_name = |one: &&Self| !one.name.is_empty() && Some(one.name.to_lowercase()) == name;
        all.iter()
            .filter(|one| !one.disabled)
            .filter(has_same_name)
            .map(|one| {
                format!("{} has the same name, so their status can now pass without {disabled}", one.path)
            })
            .collect()
    }
}

/// A schedule of a workflow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScheduleView {
    /// Five cron fields, as written in the workflow file.
    pub cron: String,
    /// IANA name of the time zone, such as `UTC`.
    pub zone: String,
    /// Time of the next start; null if there is none.
    pub next_at: Option<u64>,
}

/// An input of a workflow that can be started by hand.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InputView {
    /// Name of the input.
    pub name: String,
    /// Description; empty if there is none.
    pub description: String,
    /// Type: `string`, `boolean`, `number`, `choice` or `environment`.
    pub kind: String,
    /// True if the input must have a value.
    pub required: bool,
    /// Value that applies if none is given.
    pub default: Option<String>,
    /// Allowed values of a `choice`.
    pub options: Vec<String>,
}

impl InputView {
    pub fn from_input(input: &DispatchInput) -> Self {
        let DispatchInput { name, description, kind, required, default, options } = input.clone();
        Self { name, description, kind, required, default, options }
    }
}
