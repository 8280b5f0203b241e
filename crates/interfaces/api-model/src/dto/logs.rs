//! Logs as the API shows them.

use serde::{Deserialize, Serialize};

/// The data of a `step` event in a log stream. It reports that a step started or ended.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StepEvent {
    /// Number of the step, from 1.
    pub step: u32,
    /// Display name of the step.
    pub name: String,
    /// Time in milliseconds since 1970.
    pub at: u64,
    /// `None` in the event for a step's start.
    pub outcome: Option<String>,
    /// `None` in the event for a step's start, and if a signal ended the step.
    pub exit_code: Option<i32>,
}
