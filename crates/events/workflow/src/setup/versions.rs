//! Tells versions that name one release from ranges and channels.
//!
//! A shell's variable counts as exact. Its value shows in the trace, which is judged by the same rules.

use super::arguments::is_listed;

/// Returns whether it has three numbers, as `1.2.3`, `v1.2.3-rc.1` and `=1.2.3` have.
pub(super) fn is_exact(version: &str) -> bool {
    let version = version.trim().trim_start_matches(['=', 'v']);
    let numbers: Vec<&str> = version.split(['-', '+']).next().unwrap_or_default().split('.').collect();
    version.starts_with('$')
        || numbers.len() >= 3
            && numbers.iter().all(|number| is_number(number))
            && !version.contains(char::is_whitespace)
}

/// Returns whether it is a whole id of a commit, or a longer digest.
pub(super) fn is_digest(text: &str) -> bool {
    text.len() >= 40 && text.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// A channel with a date is exact too.
#[must_use]
pub fn is_exact_rust(toolchain: &str) -> bool {
    let date: Vec<&str> = toolchain.split('-').skip(1).take(3).collect();
    is_exact(toolchain) || date.len() == 3 && date.iter().all(|number| is_number(number))
}

/// Returns whether a set-up action must ask a server what this version means, before it looks into the tool cache.
#[must_use]
pub fn is_moving_alias(version: &str) -> bool {
    let version = version.trim().to_ascii_lowercase();
    version.starts_with("lts") || is_listed("latest current node stable oldstable", &version)
}

/// Returns whether the text has this many numbers in a row, with dots between them.
pub(super) fn contains_version(text: &str, numbers: usize) -> bool {
    let is_version = |run: &str| run.split('.').take_while(|part| is_number(part)).count() >= numbers;
    text.contains('$') || text.split(|c: char| !c.is_ascii_digit() && c != '.').any(is_version)
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|digit| digit.is_ascii_digit())
}
