//! Logs as the API shows them.

use serde::{Deserialize, Serialize};

/// Reports in the events of a log that a step started or ended.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StepEvent {
    /// Number of the step, from 1.
    pub step: u32,
    /// Display name of the step. Nodes of the first release send none.
    #[serde(default)]
    pub name: String,
    /// Time in milliseconds since 1970.
    pub at: u64,
    /// None when the step started.
    pub outcome: Option<String>,
    /// None if the step started or was ended by a signal.
    pub exit_code: Option<i32>,
}
