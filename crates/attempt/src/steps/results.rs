//! The results of steps that the node runs itself. The journal stores them, so fields keep their order.

use std::collections::BTreeMap;

use domain::Artifact;
use serde::{Deserialize, Serialize};

/// The result of an action.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BuiltinOutput {
    pub(crate) outputs: BTreeMap<String, String>,
    /// Work for the end of the job.
    pub(crate) post: Option<PostStep>,
    /// Loose files of an upload, reported with the end of the attempt.
    pub(crate) artifacts: Vec<Artifact>,
}

/// Work of an action at the end of the job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PostStep {
    /// Only if the job succeeded.
    pub(crate) on_success: bool,
    /// Input for that work.
    pub(crate) state: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ContainerStepOutput {
    pub(crate) exit_code: i32,
    /// What the step wrote into the files of [`init::wire::FILES`], in that order.
    pub(crate) files: [Vec<u8>; 5],
    /// Has a bit for each of these files that is too large or could not be read.
    pub(crate) bad_files: u8,
}
