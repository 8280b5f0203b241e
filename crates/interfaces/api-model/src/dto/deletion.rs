//! The answer to deleting runs, logs or artifacts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a request has deleted.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Deleted {
    /// IDs of the runs, IDs of the attempts whose logs are gone, or the name of the artifact.
    pub deleted: Vec<String>,
}
