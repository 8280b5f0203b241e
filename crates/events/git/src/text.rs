//! Helpers for the text of error messages, both git's and ours.

pub(super) fn contains_any(stderr: &str, fragments: &[&str]) -> bool {
    fragments.iter().any(|fragment| stderr.contains(fragment))
}

/// Truncates and escapes an untrusted path for use in a message.
pub(super) fn quote_path(path: &str) -> String {
    path.chars().take(80).flat_map(char::escape_debug).collect()
}
