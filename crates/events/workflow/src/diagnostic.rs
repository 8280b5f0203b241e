//! Problems in a file, with their line and column.

use std::fmt;

const MAX_MESSAGE_CHARS: usize = 500;
/// Longer names are truncated in messages. An action pinned to a commit has about 90 characters.
const MAX_NAME_CHARS: usize = 120;

/// A position in a file. Lines and columns start at 1, and columns count characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    pub line: usize,
    pub column: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// GitHub would also reject the file.
    Invalid,
    /// Valid for GitHub, but Troupe does not support it, or it exceeds a limit.
    Unsupported,
    /// Like `Unsupported`, but the file's other jobs run, and so does the file if this job is skipped.
    FailsJob,
    /// The file runs, but probably not as intended.
    Warning,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Diagnostic {
    /// Starts at 1.
    pub line: usize,
    /// Starts at 1, in characters.
    pub column: usize,
    pub kind: Kind,
    /// What was found and what is allowed.
    pub message: String,
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.line, self.column, self.message)
    }
}

impl Diagnostic {
    pub(crate) fn at(&self) -> Position {
        Position { line: self.line, column: self.column }
    }
}

impl Position {
    pub const START: Self = Self { line: 1, column: 1 };

    pub(crate) fn invalid(self, message: impl Into<String>) -> Diagnostic {
        self.truncated_diagnostic(Kind::Invalid, message.into())
    }

    pub(crate) fn unsupported(self, message: impl Into<String>) -> Diagnostic {
        self.truncated_diagnostic(Kind::Unsupported, message.into())
    }

    pub(crate) fn diagnostic(self, kind: Kind, message: impl Into<String>) -> Diagnostic {
        self.truncated_diagnostic(kind, message.into())
    }

    /// Builds a diagnostic and truncates its message, which may quote long parts of the file.
    fn truncated_diagnostic(self, kind: Kind, mut message: String) -> Diagnostic {
        if message.chars().nth(MAX_MESSAGE_CHARS).is_some() {
            message = truncate(&message, MAX_MESSAGE_CHARS - 1);
        }
        Diagnostic { line: self.line, column: self.column, kind, message }
    }
}

/// Shortens a long name for a message.
pub(crate) fn excerpt(text: &str) -> String {
    truncate(text, MAX_NAME_CHARS)
}

/// Truncates a text to `max` characters, and appends an ellipsis if anything was cut.
pub(crate) fn truncate(text: &str, max: usize) -> String {
    match text.char_indices().nth(max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Finds the known word closest to `found`, at most two edits away, for a "Did you mean" hint.
pub fn closest_match<'a>(known: impl IntoIterator<Item = &'a str>, found: &str) -> Option<&'a str> {
    // A longer text is no misspelled keyword, and is slow to compare.
    if found.len() > 40 {
        return None;
    }
    let distances = known.into_iter().map(|word| (strsim::levenshtein(word, found), word));
    distances
        .filter(|(distance, _)| *distance <= 2)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, word)| word)
}

#[cfg(test)]
mod tests {
    use super::closest_match;

    #[test]
    fn the_nearest_word_is_found() {
        let known = ["steps", "step", "strategy"];
        assert_eq!(closest_match(known, "stepps"), Some("steps"));
        assert_eq!(closest_match(known, "stragety"), Some("strategy"));
        assert_eq!(closest_match(known, "services"), None);
        assert_eq!(closest_match(known, &"s".repeat(1000)), None);
    }
}
