//! Why a run waits for a person before any of its jobs begins.

use serde::{Deserialize, Serialize};

use crate::Event;

/// The variant order is part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ApprovalCause {
    Fork,
    LongChain,
    ManyTags,
    JobToken,
    HeldSender,
    PublicTarget,
    DroppedWorkflow,
}

impl ApprovalCause {
    /// Completes "This run waits for approval, because ...".
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Fork => "its commits come from a fork",
            Self::LongChain => "runs seem to start each other",
            Self::ManyTags => "many tags were pushed at once",
            Self::JobToken => "a job's token has opened or changed the pull request",
            Self::HeldSender => "the repository holds the runs of this sender",
            Self::PublicTarget => "pull_request_target has secrets, and the repository is public",
            Self::DroppedWorkflow => "its base would run this workflow, and the pull request does not",
        }
    }
}

impl Event {
    /// Returns why the event's runs wait for approval. `approves_forks` is the repository's option.
    #[must_use]
    pub fn approval_cause(&self, approves_forks: bool) -> Option<ApprovalCause> {
        if self.is_among_many_tags() {
            Some(ApprovalCause::ManyTags)
        } else if self.ends_long_chain() {
            Some(ApprovalCause::LongChain)
        } else if approves_forks && self.needs_approval() {
            Some(ApprovalCause::Fork)
        } else if *self.is_by_job {
            Some(ApprovalCause::JobToken)
        } else {
            self.verified.as_ref().and_then(|facts| *facts.hold)
        }
    }
}
