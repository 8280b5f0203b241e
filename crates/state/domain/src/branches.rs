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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_include_and_exclude_refs() {
        for (patterns, included, others) in [
            ("", "heads/a/b tags/v1", ""),
            ("main", "heads/main", "heads/mains heads/a/main tags/main"),
            ("release/*", "heads/release/1", "heads/release heads/release/1/2"),
            ("r/** !r/**-alpha", "heads/r/1/2", "heads/r/1/2-alpha heads/main"),
            ("**/fix", "heads/fix heads/a/b/fix", "heads/prefix"),
            ("!bot/**", "heads/main tags/v1", "heads/bot/a/b"),
            ("refs/tags/v* refs/heads/main", "tags/v1.2 heads/main", "heads/v1"),
            ("*ü*c++", "heads/grün-c++", "heads/grün-cc"),
        ] {
            let patterns: Vec<_> = patterns.split_whitespace().map(str::to_owned).collect();
            assert!(patterns.iter().all(|pattern| check(pattern).is_ok()));
            let includes = |name| include(&patterns, &format!("refs/{name}"));
            assert!(included.split_whitespace().all(includes), "{patterns:?}");
            assert!(!others.split_whitespace().any(includes), "{patterns:?}");
        }
        for bad in ["", "!", "main,dev", "main dev", "v[12]", "^main", &"x".repeat(256)] {
            assert!(check(bad).is_err(), "{bad}");
        }
    }
}
