//! Deployment environments (a job's `environment` key), and the reviews that some of them require.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Principal, SinceFormat, Timestamp};

/// A repository's deployment environment. Jobs may also name an unregistered environment, which has no rules.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Environment {
    /// The name as registered. Compared without case.
    pub name: Arc<str>,
    /// If true, jobs for this environment wait for an approval.
    pub approval: bool,
    /// When the environment was registered or last changed.
    pub changed_at: Timestamp,
    /// If true, whoever pushed, dispatched or reran a run cannot approve its jobs.
    pub prevent_self_review: SinceFormat<2, bool>,
    /// Patterns of the refs whose runs may use the environment. Empty allows all refs.
    pub refs: SinceFormat<3, Vec<String>>,
    /// How long a job for this environment is held after it becomes ready.
    pub wait_seconds: SinceFormat<3, u32>,
    /// Who may approve and reject jobs. Empty allows everybody with the right `submit`.
    pub reviewers: SinceFormat<3, Vec<Principal>>,
}

impl Environment {
    /// Returns whether it can keep a job from starting.
    pub fn has_rules(&self) -> bool {
        self.approval || !self.refs.is_empty() || *self.wait_seconds > 0
    }
}

/// A job's review for its environment.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Review {
    /// When the job began to wait for the review.
    pub asked_at: Timestamp,
    /// Who approved the job. Empty until then.
    pub by: Arc<str>,
    /// What the approver wrote. May be empty.
    pub comment: SinceFormat<5, Arc<str>>,
}

impl Review {
    pub const MAX_COMMENT_CHARS: usize = 1000;

    /// Returns whether the job still waits for the review.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.by.is_empty()
    }

    #[must_use]
    pub fn written_comment(&self) -> Option<String> {
        (!self.comment.is_empty()).then(|| self.comment.to_string())
    }
}
