//! Keeps the cause of an error as its source, where that cause can be of many types.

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

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn cause_is_printed_and_keeps_its_type() {
        let error = with_context("cannot write", io::Error::new(io::ErrorKind::StorageFull, "no space"));
        assert_eq!(error.to_string(), "cannot write: no space");
        let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
        assert_eq!(cause.map(io::Error::kind), Some(io::ErrorKind::StorageFull));
    }
}
