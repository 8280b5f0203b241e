//! Why work with a connection failed.

use common::error::Cause;
use domain::Refusal;
use raft_store::ProposeError;

/// The messages are for people, and never contain a secret.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Server(#[from] forge_api::Error),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error(transparent)]
    Git(#[from] git::CredentialCheckError),
    #[error("cannot compare more than {0} refs")]
    TooManyRefs(usize),
    /// This node lacks a key or certificates.
    #[error("{0}")]
    Node(#[source] Cause),
}

impl Error {
    pub(crate) fn node(source: impl Into<Cause>) -> Self {
        Self::Node(source.into())
    }

    pub(crate) fn not_found(what: &str, id: impl std::fmt::Display) -> Self {
        Refusal::NotFound { what: what.to_owned(), id: id.to_string() }.into()
    }
}
