//! Request bodies that start workflows: manual dispatches, trials and events from other systems.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Maximum length of the workflow path in a dispatch.
pub const MAX_WORKFLOW_BYTES: usize = 512;
/// Maximum length of `event_type` in a repository event.
pub const MAX_EVENT_BYTES: usize = 100;

const COMMIT_ID: &str = "^([0-9a-f]{40}|[0-9a-f]{64})$";

/// A workflow to run by hand.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Dispatch {
    /// Path of the workflow file in the repository; 1 to 512 bytes without `..` or control characters.
    #[schemars(length(min = 1, max = MAX_WORKFLOW_BYTES))]
    pub workflow: String,
    /// Branch, tag or full ref; 1 to 255 bytes. Default: the repository's default branch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", length(min = 1, max = 255))]
    pub git_ref: Option<String>,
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

/// A workflow to run on a working tree.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Trial {
    /// Path of the workflow file in the repository; 1 to 512 bytes without `..` or control characters.
    #[schemars(length(min = 1, max = MAX_WORKFLOW_BYTES))]
    pub workflow: String,
    /// The branch or tag that jobs see, as a full ref. It selects the caches, and need not be on the forge.
    #[schemars(length(min = 1, max = 255))]
    pub git_ref: String,
    /// A commit that is on the forge.
    #[schemars(regex(pattern = COMMIT_ID))]
    pub base: String,
    /// The commit to build. Its parent is `base`.
    #[schemars(regex(pattern = COMMIT_ID))]
    pub commit: String,
    /// A git pack of at most 1 MiB in base64, with `commit` and the objects that `base` lacks. It may be thin.
    pub pack: String,
    /// Title of the run. Its first line counts, up to 200 characters.
    #[serde(default)]
    pub title: String,
    /// Inputs, if the workflow is to run as a dispatch. Otherwise it runs as a push.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inputs: Option<BTreeMap<String, Input>>,
    /// True if the jobs get the secrets that any branch gets. Only a maintainer may ask for that.
    #[serde(default)]
    pub secrets: bool,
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
