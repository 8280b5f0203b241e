//! Patterns for repository names: an exact name, or a prefix followed by `*`.

use crate::allow_list::MAX_PATTERN_BYTES;
use crate::{AllowListError, limits};

/// Matches every name.
pub const ANY: &str = "*";

#[must_use]
pub fn matches(pattern: &str, name: &str) -> bool {
    common::pattern::Dialect::Prefix.matches(pattern, name)
}

/// Validates a list of name patterns.
pub fn check_patterns(patterns: &[String]) -> Result<(), AllowListError> {
    limits::check_list(patterns)?;
    let is_wrong = |pattern: &&String| {
        let start = pattern.strip_suffix('*').unwrap_or(pattern);
        let is_odd = |c: char| c.is_whitespace() || c.is_control() || "*?,:!".contains(c);
        !(1..=MAX_PATTERN_BYTES).contains(&pattern.len())
            || start.contains(is_odd)
            || pattern.ends_with('/')
            || pattern.ends_with(".git")
    };
    match patterns.iter().find(is_wrong) {
        Some(wrong) => Err(AllowListError::NamePattern { pattern: wrong.clone() }),
        None => Ok(()),
    }
}
