//! Patterns for repository names: an exact name, or a prefix followed by `*`.

use crate::limits;

/// Matches every name.
pub const ANY: &str = "*";
const MAX_BYTES: usize = 255;

#[must_use]
pub fn matches(pattern: &str, name: &str) -> bool {
    common::pattern::Dialect::Prefix.matches(pattern, name)
}

/// Validates a list of name patterns. The error is a message for the user.
pub(crate) fn check_patterns(patterns: &[String]) -> Result<(), String> {
    limits::check_list(patterns)?;
    let is_wrong = |pattern: &&String| {
        let start = pattern.strip_suffix('*').unwrap_or(pattern);
        let is_odd = |c: char| c.is_whitespace() || c.is_control() || "*?,:!".contains(c);
        !(1..=MAX_BYTES).contains(&pattern.len())
            || start.contains(is_odd)
            || pattern.ends_with('/')
            || pattern.ends_with(".git")
    };
    match patterns.iter().find(is_wrong) {
        Some(wrong) => {
            Err(format!("expected one name in each entry, such as acme/web or acme/*, found {wrong:.80?}"))
        }
        None => Ok(()),
    }
}
