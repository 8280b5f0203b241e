//! Says which branch and commit an event's failures are compared with.

use crate::{Event, EventKind, TrustLevel};

impl Event {
    /// Returns the ref that a pull request is to be merged into, or else the default branch.
    #[must_use]
    pub fn compared_ref(&self) -> &str {
        let default = self.verified.as_ref().map_or("", |verified| &verified.default_ref);
        if self.base_ref.is_empty() { default } else { &self.base_ref }
    }

    /// Returns whether this is an open pull request or a push to an unprotected branch. Nothing is released from those.
    #[must_use]
    pub fn is_proposal(&self) -> bool {
        let is_change = match self.kind {
            EventKind::PullRequest => !self.builds_merged_pull_request(),
            EventKind::Push => self.git_ref.starts_with("refs/heads/"),
            _ => false,
        };
        is_change && self.privilege() < TrustLevel::ProtectedRef
    }

    /// Returns whether the event's jobs may use the snapshot of a warm-up. That makes up its event, so the jobs of
    /// protected refs build their own.
    #[must_use]
    pub fn takes_warm_ups(&self) -> bool {
        self.warm_up.is_some() || self.is_proposal() || self.trust() == TrustLevel::OutsideEvent
    }

    /// Returns the commit of the compared ref with which the event's commit was merged, or from which it has branched.
    #[must_use]
    pub fn base_commit(&self) -> Option<&str> {
        let first_parent = self
            .merge
            .as_ref()
            .and_then(|merge| merge.object.lines().find_map(|line| line.strip_prefix("parent ")));
        let branch_point = self.verified.as_ref().map(|verified| verified.base_commit.as_str());
        first_parent.or(branch_point).filter(|commit| !commit.is_empty())
    }
}
