//! The record of an attempt, with its steps, annotations and files.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    AttemptDetails, FailureExcerpt, Fence, JobId, NodeId, Outcome, ResourceUse, SinceFormat, Timestamp,
};

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Attempt {
    pub node: NodeId,
    pub fence: Fence,
    pub placed_at: Timestamp,
    /// When the first step started, by the node's clock. 0 until then.
    pub started_at: Timestamp,
    /// When the end of the attempt was applied. 0 before that.
    pub finished_at: Timestamp,
    pub outcome: Option<Outcome>,
    /// Why the attempt did not succeed. Empty if it did, or if it is not finished.
    pub reason: Arc<str>,
    /// The steps as last reported.
    pub steps: Arc<[StepResult]>,
    /// Empty until the attempt has finished.
    pub artifacts: Arc<[Artifact]>,
    /// Size of the logged output in bytes. 0 until the attempt has finished.
    pub log_bytes: u64,
    /// Empty until the attempt has finished.
    pub annotations: Arc<[Annotation]>,
    /// None until the node has reported the end.
    pub details: SinceFormat<3, Option<Arc<AttemptDetails>>>,
    /// None while no step can have acted outside the cluster.
    pub mark: SinceFormat<7, Option<Arc<crate::Mark>>>,
}

/// A notice, warning or error that a job reports for a place in the sources.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Annotation {
    pub level: AnnotationLevel,
    pub message: String,
    /// Empty if the annotation has no title.
    pub title: String,
    /// Path in the repository. Empty if there is none.
    pub file: String,
    /// Counted from 1. 0 if no line was given.
    pub line: u32,
    /// Counted from 1. 0 if no column was given.
    pub column: u32,
    /// The step that reported the annotation.
    pub step: u16,
}

impl Annotation {
    /// The title of the notice whose message is the job's `environment.url`.
    pub const ENVIRONMENT_URL_TITLE: &str = "Environment";

    #[must_use]
    pub fn is_environment_url(title: &str, message: &str) -> bool {
        title == Self::ENVIRONMENT_URL_TITLE
            && (message.starts_with("https://") || message.starts_with("http://"))
    }
}

impl Attempt {
    /// Returns None if the attempt's node has not measured it.
    #[must_use]
    pub fn resource_use(&self) -> Option<&ResourceUse> {
        self.details.as_ref()?.resources.as_deref()
    }

    #[must_use]
    pub fn failure_excerpt(&self) -> Option<&FailureExcerpt> {
        self.details.as_ref()?.failure.as_deref()
    }

    /// Returns the job's `environment.url`, if it is a web address.
    #[must_use]
    pub fn environment_url(&self) -> Option<&str> {
        let notice = self.annotations.iter().rfind(|one| one.title == Annotation::ENVIRONMENT_URL_TITLE)?;
        Annotation::is_environment_url(&notice.title, &notice.message).then_some(&notice.message)
    }

    /// Removes what the record quotes of its log, and the hosts that it has contacted.
    pub fn remove_excerpts(&mut self) {
        self.annotations = Arc::default();
        let Some(details) = self.details.as_mut().map(Arc::make_mut) else { return };
        *details.failure = None;
        if let Some(record) = details.network.as_deref_mut() {
            self.reason = crate::shared_str(crate::without_refusal(&self.reason));
            record.remove_contacts();
        }
        if let Some(tests) = &mut details.tests {
            tests.first_failed.clear();
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum AnnotationLevel {
    Notice,
    Warning,
    Error,
}

impl AnnotationLevel {
    /// Returns the name used in workflow commands and in the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Notice => "notice",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StepResult {
    /// None unless the process has exited on its own.
    pub exit_code: Option<i32>,
    /// The signal that ended the process, if one did.
    pub signal: Option<i32>,
    /// The step's name with expressions evaluated. Empty if the name in the specification applies.
    pub name: String,
    /// None until the step is over.
    pub outcome: Option<Outcome>,
    /// When the step started, by the node's clock. 0 until then.
    pub started_at: Timestamp,
    /// When the step ended, by the node's clock. 0 until then.
    pub finished_at: Timestamp,
}

/// The name under which an attempt lists the summaries of its steps.
pub const STEP_SUMMARY: &str = ".summary";

/// A file that a job keeps from its workspace.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Artifact {
    /// The name given to `upload-artifact`. Empty for files that `x-troupe.artifacts` lists.
    pub name: String,
    /// Relative to the workspace.
    pub path: String,
    /// In bytes.
    pub size: u64,
    /// SHA-256 of the file's bytes.
    pub digest: [u8; 32],
}

/// Identifies an attempt that a node is running, or should be running.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HeldAttempt {
    pub job: JobId,
    /// Attempt number.
    pub number: u16,
    pub fence: Fence,
}
