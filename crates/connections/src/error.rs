//! Why a call to a forge or an identity provider failed.

use crate::ForgeResponse;

/// Each variant holds one line for people, which never contains a credential.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The credential is dead: it expired or was revoked, or its account was deleted or blocked.
    #[error("{0}")]
    Rejected(String),
    /// The credential is valid, but may not do this.
    #[error("{0}")]
    Forbidden(String),
    /// It does not exist, or is hidden from this credential.
    #[error("{0}")]
    NotFound(String),
    /// The credential has used up its requests. Try again later.
    #[error("{0}")]
    RateLimited(String),
    /// A network failure or a server error. Try again later.
    #[error("{0}")]
    Unavailable(String),
    /// An unexpected answer, a redirect, a wrong URL or a refused request.
    #[error("{0}")]
    Invalid(String),
}

/// An error with the forge's response, for callers that plan their retries by its code and the wait it asks for.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct FailedCall {
    pub error: Error,
    /// None if the request was not sent, or if a successful answer could not be read.
    pub response: Option<Box<ForgeResponse>>,
}

impl From<Error> for FailedCall {
    fn from(error: Error) -> Self {
        Self { error, response: None }
    }
}
