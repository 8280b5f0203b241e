//! Results of the steps that the node runs itself. The replay log stores them, so do not reorder their
//! fields.

use std::collections::BTreeMap;

use domain::Artifact;
use serde::{Deserialize, Serialize};

/// The result of a built-in action.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuiltinOutput {
    pub(crate) outputs: BTreeMap<String, String>,
    /// The action's post step, if it has one.
    pub(crate) post: Option<PostStep>,
    /// Loose files of an upload, reported with the end of the attempt.
    pub(crate) artifacts: Vec<Artifact>,
}

/// Work that an action schedules for the end of the job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PostStep {
    /// Whether to run the post step only if the job succeeded.
    pub(crate) on_success: bool,
    /// State passed from the action's main step to its post step.
    pub(crate) state: String,
}
