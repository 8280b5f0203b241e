//! What people need to know to choose a workflow and start it by hand.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::limits::MAX_SUMMARY_BYTES;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WorkflowSummary {
    pub path: String,
    /// The workflow's `name`, or its path if it has no name.
    pub name: String,
    /// The keys of `on`. Empty if the file is invalid.
    pub events: Vec<String>,
    /// The inputs of `workflow_dispatch`.
    pub inputs: Vec<DispatchInput>,
    /// If true, `inputs` was emptied because the repository's summaries exceed their size limit.
    pub inputs_omitted: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DispatchInput {
    pub name: String,
    pub description: String,
    /// The `type` in the file: `string`, `boolean`, `number`, `choice` or `environment`.
    pub kind: String,
    pub required: bool,
    pub default: Option<String>,
    /// The allowed values of a `choice` input.
    pub options: Vec<String>,
}

impl WorkflowSummary {
    /// Returns whether the workflow can be started manually.
    #[must_use]
    pub fn has_dispatch(&self) -> bool {
        self.events.iter().any(|event| event == "workflow_dispatch")
    }

    /// Trims the summaries to [`MAX_SUMMARY_BYTES`], dropping inputs before whole workflows. A workflow keeps
    /// all its inputs or none, because a form with a truncated default would submit a wrong value.
    #[must_use]
    pub fn within_limits(mut all: Vec<Self>) -> Arc<[Self]> {
        let mut room = MAX_SUMMARY_BYTES;
        let mut take = |bytes: usize| room.checked_sub(bytes).map(|left| room = left).is_some();
        all.retain(|one| take(size([&one.path, &one.name].into_iter().chain(&one.events))));
        for one in &mut all {
            if !take(size(one.inputs.iter().flat_map(DispatchInput::texts))) {
                one.inputs = Vec::new();
                one.inputs_omitted = true;
            }
        }
        all.into()
    }
}

impl DispatchInput {
    fn texts(&self) -> impl Iterator<Item = &String> {
        [&self.name, &self.description, &self.kind].into_iter().chain(&self.default).chain(&self.options)
    }
}

/// Returns the encoded size of the strings. Counts a length prefix for each, so empty strings are not free.
fn size<'a>(texts: impl Iterator<Item = &'a String>) -> usize {
    texts.map(|text| text.len() + 4).sum()
}
