//! Request bodies that start workflows: manual dispatches and events from other systems.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Maximum length of the workflow path in a dispatch.
pub const MAX_WORKFLOW_BYTES: usize = 512;
/// Maximum length of `event_type` in a repository event.
pub const MAX_EVENT_BYTES: usize = 100;

/// A workflow to run by hand.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Dispatch {
    /// Path of the workflow file in the repository; 1 to 512 bytes without `..` or control characters.
    #[schemars(length(min = 1, max = MAX_WORKFLOW_BYTES))]
    pub workflow: String,
    /// Branch, tag or full ref; 1 to 255 bytes. Default: `main`.
    #[serde(default = "main_branch")]
    #[schemars(length(min = 1, max = 255))]
    pub git_ref: String,
    /// Inputs of the workflow: strings, numbers or booleans. They are checked when the workflow file is read.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inputs: BTreeMap<String, Input>,
}

/// Value of a workflow input.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Input {
    /// A string.
    Text(String),
    /// A boolean.
    Boolean(bool),
    /// A number.
    Number(f64),
}

fn main_branch() -> String {
    "main".to_owned()
}

/// An event from another system. It starts the workflows on the default branch that have
/// `repository_dispatch`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RepositoryEvent {
    /// Type of the event, as workflows list it under `types`; 1 to 100 bytes without control characters.
    #[schemars(length(min = 1, max = MAX_EVENT_BYTES))]
    pub event_type: String,
    /// Data that workflows read as `github.event.client_payload`. The whole event may take 64 KiB.
    #[serde(default)]
    pub client_payload: Map<String, Value>,
}
