//! Patterns for refs in the settings of a cluster: `*`, `**` and a leading `!`.

use common::pattern::Dialect;

use crate::AllowListError;
use crate::allow_list::MAX_PATTERN_BYTES;

/// Validates a ref pattern.
pub fn check(pattern: &str) -> Result<(), AllowListError> {
    if pattern.len() > MAX_PATTERN_BYTES || matches!(pattern, "" | "!") {
        return Err(AllowListError::RefPatternLength);
    }
    match pattern.chars().find(|c| c.is_whitespace() || c.is_control() || "?[\\,^~:".contains(*c)) {
        Some(found) => Err(AllowListError::RefPatternCharacter { pattern: pattern.to_owned(), found }),
        None => Ok(()),
    }
}

/// Returns whether the patterns include a full ref. The last matching pattern decides. If none matches, the
/// ref is included only if the list is empty or begins with an exclusion.
pub fn include(patterns: &[String], git_ref: &str) -> bool {
    let decides = |pattern: &&String| {
        let pattern = pattern.strip_prefix('!').unwrap_or(pattern);
        let prefix = if pattern.starts_with("refs/") { "" } else { "refs/heads/" };
        git_ref.strip_prefix(prefix).is_some_and(|name| Dialect::Ref.matches(pattern, name))
    };
    match patterns.iter().rfind(decides) {
        Some(last) => !last.starts_with('!'),
        None => patterns.first().is_none_or(|first| first.starts_with('!')),
    }
}
