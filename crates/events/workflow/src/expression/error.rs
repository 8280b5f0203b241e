//! Errors in expressions. The messages match GitHub's.

use std::fmt;

/// The phase that failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The text contains an invalid token.
    Lexing,
    /// The syntax is wrong, or a context or function is not available.
    Parsing,
    /// A value has the wrong type or grew too large.
    Evaluation,
}

/// Why an [`Environment`](super::Environment) has no answer for a status function or for `hashFiles`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EnvironmentError {
    #[error("success(), failure(), always() and cancelled() are not available here")]
    NoStatus,
    #[error("status functions can only be used in `if`")]
    StatusOutsideCondition,
    #[error("hashFiles is not available here: there is no workspace")]
    NoWorkspace,
    #[error("hashFiles is not available here: a job has no workspace before it runs")]
    JobNotStarted,
    /// The caller hashes the files, and then evaluates the expression again.
    #[error("not known yet")]
    HashPending,
    #[error("the snapshot has no result for these patterns")]
    HashNotInSnapshot,
    /// Hashing the files has failed. A job's history records only the message, and a replay repeats it.
    #[error("{recorded}")]
    HashFailed { recorded: String },
}

/// A context or function that an expression uses but its scope does not provide, spelled as in the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UnknownName {
    Context(String),
    Function(String),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Error {
    pub kind: Kind,
    /// The error text, without the position.
    pub message: String,
    /// The error's position (1-based, in UTF-16 units) and the expression's text. None if there is no
    /// position.
    pub location: Option<(usize, String)>,
    /// Set if the error is about an unknown context or function.
    pub unknown: Option<UnknownName>,
}

impl Error {
    /// Creates an error located at byte offset `byte` of the expression `text`.
    pub(crate) fn at(kind: Kind, message: String, text: &str, byte: usize) -> Self {
        let before = text.get(..byte).unwrap_or(text);
        let found = Some((before.encode_utf16().count() + 1, text.to_owned()));
        Self { kind, message, location: found, unknown: None }
    }

    pub(crate) fn without_position(kind: Kind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), location: None, unknown: None }
    }

    pub(crate) fn evaluation(message: impl Into<String>) -> Self {
        Self::without_position(Kind::Evaluation, message)
    }
}

impl From<EnvironmentError> for Error {
    fn from(error: EnvironmentError) -> Self {
        Self::evaluation(error.to_string())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        match &self.location {
            Some((position, text)) => {
                write!(f, ". Located at position {position} within expression: {text}")
            }
            None => Ok(()),
        }
    }
}
