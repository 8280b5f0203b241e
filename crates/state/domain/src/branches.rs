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
        git_ref.strip_prefix(omitted_prefix(pattern)).is_some_and(|name| Dialect::Ref.matches(pattern, name))
    };
    match patterns.iter().rfind(decides) {
        Some(last) => !last.starts_with('!'),
        None => patterns.first().is_none_or(|first| first.starts_with('!')),
    }
}

/// Returns true if `new` may include a ref that `old` does not. It can err only towards true, and only where a
/// pattern with `*` is compared with another one.
#[must_use]
pub fn may_include_more(old: &[String], new: &[String]) -> bool {
    let is_gained = |git_ref: &str| include(new, git_ref) && !include(old, git_ref);
    let old_inclusions = inclusions(old);

    inclusions(new).iter().any(|inclusion| {
        let pattern = &inclusion.pattern;
        if !pattern.contains('*') {
            return is_gained(pattern);
        }
        let still_holds = |exclusion: &String| {
            if exclusion.contains('*') {
                are_disjoint(exclusion, pattern)
                    || inclusion.exclusions.iter().any(|own| covers(own, exclusion))
            } else {
                !is_gained(exclusion)
            }
        };
        !old_inclusions
            .iter()
            .any(|old| covers(&old.pattern, pattern) && old.exclusions.iter().all(still_holds))
    })
}

/// A pattern that includes refs, and the later ones that take some of them out. All are for full refs.
struct Inclusion {
    pattern: String,
    exclusions: Vec<String>,
}

fn inclusions(patterns: &[String]) -> Vec<Inclusion> {
    let mut all = Vec::new();
    if patterns.first().is_none_or(|first| first.starts_with('!')) {
        all.push(Inclusion { pattern: "**".to_owned(), exclusions: Vec::new() });
    }
    for pattern in patterns {
        match pattern.strip_prefix('!') {
            Some(excluded) => all.iter_mut().for_each(|one| one.exclusions.push(for_full_refs(excluded))),
            None => all.push(Inclusion { pattern: for_full_refs(pattern), exclusions: Vec::new() }),
        }
    }
    all
}

fn for_full_refs(pattern: &str) -> String {
    format!("{}{pattern}", omitted_prefix(pattern))
}

fn omitted_prefix(pattern: &str) -> &'static str {
    if pattern.starts_with("refs/") { "" } else { "refs/heads/" }
}

/// Returns what all matches of a pattern begin with.
fn literal_start(pattern: &str) -> &str {
    pattern.split_once('*').map_or(pattern, |(start, _)| start)
}

fn covers(wide: &str, narrow: &str) -> bool {
    wide == narrow || wide.strip_suffix("**").is_some_and(|start| literal_start(narrow).starts_with(start))
}

fn are_disjoint(one: &str, other: &str) -> bool {
    literal_start(one).bytes().zip(literal_start(other).bytes()).any(|(own, theirs)| own != theirs)
}
