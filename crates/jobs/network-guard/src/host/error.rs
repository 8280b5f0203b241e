//! Why the guard cannot serve.

use std::io;

#[derive(Debug, thiserror::Error)]
pub enum GuardError {
    #[error("cannot {action}: {source}")]
    Io { action: &'static str, source: io::Error },
    /// Holds what the helper or its script has printed.
    #[error("cannot {action}: {output}")]
    Helper { action: &'static str, output: String },
    #[error("the network guard's helper container has stopped")]
    Stopped,
}

pub(super) fn failed_to<E: Into<io::Error>>(action: &'static str) -> impl Fn(E) -> GuardError {
    move |source| GuardError::Io { action, source: source.into() }
}
