//! Which actions and called workflows of other repositories a workflow may use. Workflow policies and the settings
//! `actions.allowed` and `actions.commits_only` both state such a list.

use common::pattern::Dialect;
use common::text::is_commit_id;

#[derive(Debug, Clone, Copy)]
pub struct AllowedActions<'a> {
    /// Patterns of the form `OWNER/NAME` or `OWNER/*`, in which case does not matter. None allows all repositories.
    pub repositories: Option<&'a [String]>,
    /// Whether a full commit id must name the version.
    pub needs_pins: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ActionDenial {
    NotListed,
    NotPinned,
    NeitherListedNorPinned,
}

impl<'a> AllowedActions<'a> {
    /// Returns the first pattern that is neither `OWNER/NAME` nor `OWNER/*`, and so allows nothing.
    #[must_use]
    pub fn malformed_pattern(patterns: &'a [String]) -> Option<&'a String> {
        let is_name = |name: &str| !name.is_empty() && !name.contains(['*', '@', ',', ' ']);
        let is_valid = |pattern: &str| {
            let parts =
                pattern.rsplit_once('/').filter(|(owner, _)| owner.contains("://") || !owner.contains('/'));
            parts.is_some_and(|(owner, name)| is_name(owner) && (name == "*" || is_name(name)))
        };
        patterns.iter().find(|pattern| !is_valid(pattern))
    }

    pub fn check(self, repository: &str, git_ref: &str) -> Result<(), ActionDenial> {
        let matches = |pattern: &String| Dialect::Owner.matches(pattern, repository);
        let is_listed = self.repositories.is_none_or(|patterns| patterns.iter().any(matches));
        let has_valid_ref = !self.needs_pins || is_commit_id(&git_ref.to_ascii_lowercase());
        match (is_listed, has_valid_ref) {
            (true, true) => Ok(()),
            (true, false) => Err(ActionDenial::NotPinned),
            (false, true) => Err(ActionDenial::NotListed),
            (false, false) => Err(ActionDenial::NeitherListedNorPinned),
        }
    }
}
