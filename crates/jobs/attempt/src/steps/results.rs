//! Results of the steps that the node runs itself. The replay log stores them, so do not reorder their
//! fields.

use std::collections::BTreeMap;

use domain::Artifact;
use serde::{Deserialize, Serialize};

/// The result of a built-in action.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BuiltinOutput {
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

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ContainerStepOutput {
    pub(crate) exit_code: i32,
    /// What the step wrote into the files of [`job_protocol::wire::FILES`], in that order.
    pub(crate) files: [Vec<u8>; 5],
    /// A bit mask of the entries in `files` that were too large or unreadable.
    pub(crate) bad_files: u8,
}
