//! Keeps the cause of an error as its source, where that cause can be of many types.

use std::fmt;
use std::sync::Arc;

/// Any error. A message without a cause converts to one too.
pub type Cause = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug, thiserror::Error)]
#[error("{context}: {source}")]
struct ContextError {
    context: String,
    source: Cause,
}

/// Returns an error that prints as `CONTEXT: SOURCE`.
pub fn with_context(context: impl Into<String>, source: impl Into<Cause>) -> Cause {
    Box::new(ContextError { context: context.into(), source: source.into() })
}

/// A complete message for a person, with the error behind it as its source. Unlike a [`Cause`], it can be cloned
/// and compared. Only the text is printed and compared.
#[derive(Debug, Clone)]
pub struct ErrorMessage {
    text: String,
    source: Option<Arc<dyn std::error::Error + Send + Sync>>,
}

impl ErrorMessage {
    pub fn new(text: String, source: impl Into<Cause>) -> Self {
        let source: Cause = source.into();
        Self { text, source: Some(source.into()) }
    }

    /// Uses the error's own message as the text.
    pub fn from_error(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::new(error.to_string(), error)
    }
}

impl From<String> for ErrorMessage {
    fn from(text: String) -> Self {
        Self { text, source: None }
    }
}

impl From<&str> for ErrorMessage {
    fn from(text: &str) -> Self {
        Self::from(text.to_owned())
    }
}

impl fmt::Display for ErrorMessage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

// A derived `source` would return the `Arc`, which cannot be downcast to the cause's type.
impl std::error::Error for ErrorMessage {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        let source: &(dyn std::error::Error + Send + Sync + 'static) = self.source.as_deref()?;
        Some(source)
    }
}

impl PartialEq for ErrorMessage {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for ErrorMessage {}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn message_prints_only_its_text_and_keeps_its_cause() {
        let error = ErrorMessage::new("cannot write".to_owned(), io::Error::from(io::ErrorKind::StorageFull));
        assert_eq!(error.to_string(), "cannot write");
        let cause = std::error::Error::source(&error).and_then(|cause| cause.downcast_ref::<io::Error>());
        assert_eq!(cause.map(io::Error::kind), Some(io::ErrorKind::StorageFull));
    }

    #[test]
    fn cause_is_printed_and_keeps_its_type() {
        let error = with_context("cannot write", io::Error::new(io::ErrorKind::StorageFull, "no space"));
        assert_eq!(error.to_string(), "cannot write: no space");
        let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
        assert_eq!(cause.map(io::Error::kind), Some(io::ErrorKind::StorageFull));
    }
}
