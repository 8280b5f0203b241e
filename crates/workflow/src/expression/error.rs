//! Errors in expressions, worded as GitHub words them.

use std::fmt;

/// The phase that failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The text contains something that is not a token.
    Lexing,
    /// Wrong syntax, or a name that is unknown here.
    Parsing,
    /// A value has the wrong type or grew too large.
    Evaluation,
}

/// A name that is not available here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UnknownName {
    /// As written.
    Context(String),
    /// As written.
    Function(String),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Error {
    pub kind: Kind,
    /// Without the position.
    pub message: String,
    /// The position in the expression, in UTF-16 units from 1, and the whole expression. None if the error
    /// has no position.
    pub location: Option<(usize, String)>,
    /// The unknown name, if that is the error.
    pub unknown: Option<UnknownName>,
}

impl Error {
    /// `byte` is the offset in `text`.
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
