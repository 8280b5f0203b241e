//! The environments that jobs are for (`environment`), and the reviews that some of them require.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{SinceFormat, Timestamp};

/// An environment of a repository. An environment that nobody registered requires nothing.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Environment {
    /// The name as registered. Compared without case.
    pub name: Arc<str>,
    /// If true, jobs for this environment wait for an approval.
    pub approval: bool,
    /// When the environment was registered or last changed.
    pub changed_at: Timestamp,
    /// If true, nobody can approve the jobs of a run that they asked for.
    pub prevent_self_review: SinceFormat<2, bool>,
    /// Patterns of the refs whose runs may use it. Empty for all.
    pub refs: SinceFormat<3, Vec<String>>,
    /// How long its jobs wait once they are ready.
    pub wait_seconds: SinceFormat<3, u32>,
}

/// A job's review for its environment.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Review {
    /// When the job began to wait for the review.
    pub asked_at: Timestamp,
    /// Who approved the job. Empty until then.
    pub by: Arc<str>,
}

impl Review {
    /// Whether the job still waits for the review.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.by.is_empty()
    }
}
