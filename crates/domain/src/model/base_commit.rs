//! Says which branch and commit an event's failures are compared with.

use crate::Event;

impl Event {
    /// Returns the ref that a pull request is to be merged into, or else the default branch.
    #[must_use]
    pub fn compared_ref(&self) -> &str {
        let default = self.verified.as_ref().map_or("", |verified| &verified.default_ref);
        if self.base_ref.is_empty() { default } else { &self.base_ref }
    }

    /// Returns the commit of that ref with which the event's commit was merged, or from which it has branched.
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
