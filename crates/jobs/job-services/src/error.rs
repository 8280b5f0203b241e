//! The errors of the job services, and their HTTP responses.

use std::io::{self, ErrorKind};

use domain::Refusal;
use http::StatusCode;
use replication::IndexError;
use serde_json::json;
use storage::{artifacts, caches};

use crate::IdentityError;
use crate::response::{self, Response};

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(
        "cannot authenticate the request: use this job's ACTIONS_RUNTIME_TOKEN or TROUPE_BUILD_CACHE_URL, or \
         ACTIONS_ID_TOKEN_REQUEST_TOKEN for an identity token"
    )]
    Unauthenticated,
    /// GitHub's actions toolkit matches on the prefix `cache write denied`, so keep that wording.
    #[error("cache write denied: {0}")]
    ReadOnly(#[from] caches::SaveDenied),
    #[error("cannot serve this method and path; docs/reference/caches.md lists the services")]
    NoRoute,
    #[error("invalid request: {0}")]
    Invalid(String),
    #[error("cannot find {0}")]
    NotFound(String),
    #[error("{0}")]
    Refused(String),
    #[error("cannot reach the forge from this job's node: {0}")]
    Forge(String),
    #[error("{0} already exists")]
    Exists(String),
    #[error("exceeded the limit of {} {}", .0.max, .0.description)]
    OverLimit(Limit),
    #[error("cannot take more objects until the earlier ones are stored")]
    Busy,
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Key(#[from] caches::Error),
    #[error(transparent)]
    Artifact(#[from] artifacts::Error),
    #[error(transparent)]
    Index(#[from] IndexError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Limit {
    pub(crate) max: u64,
    /// The text that follows `max` in the error message, such as `bytes in one cache (caches.cache_mib)`.
    pub(crate) description: &'static str,
}

impl Limit {
    pub(crate) fn check(self, amount: u64) -> Result<(), Error> {
        if amount <= self.max { Ok(()) } else { Err(Error::OverLimit(self)) }
    }
}

impl Error {
    /// Returns the HTTP status and the Twirp error code.
    fn status(&self) -> (StatusCode, &'static str) {
        use IndexError::Refused;
        match self {
            Self::Unauthenticated => (StatusCode::UNAUTHORIZED, "unauthenticated"),
            Self::ReadOnly(_) | Self::Refused(_) | Self::Identity(IdentityError::Refused(_)) => {
                (StatusCode::FORBIDDEN, "permission_denied")
            }
            Self::Forge(_) => (StatusCode::BAD_GATEWAY, "unavailable"),
            Self::NoRoute => (StatusCode::NOT_FOUND, "bad_route"),
            Self::NotFound(_) | Self::Index(Refused(Refusal::NotFound { .. })) => {
                (StatusCode::NOT_FOUND, "not_found")
            }
            Self::Exists(_) | Self::Index(Refused(Refusal::NameTaken { .. })) => {
                (StatusCode::CONFLICT, "already_exists")
            }
            // Use 413 instead of Twirp's usual 429, because clients retry a 429 for minutes.
            Self::OverLimit(_) => (StatusCode::PAYLOAD_TOO_LARGE, "resource_exhausted"),
            Self::Io(source) | Self::Artifact(artifacts::Error::Io { source, .. }) => match source.kind() {
                ErrorKind::QuotaExceeded => (StatusCode::PAYLOAD_TOO_LARGE, "resource_exhausted"),
                ErrorKind::StorageFull => (StatusCode::INSUFFICIENT_STORAGE, "resource_exhausted"),
                _ => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            },
            Self::Invalid(_) | Self::Key(_) | Self::Artifact(_) | Self::Index(Refused(_)) => {
                (StatusCode::BAD_REQUEST, "invalid_argument")
            }
            Self::Busy | Self::Identity(_) | Self::Index(_) => {
                (StatusCode::SERVICE_UNAVAILABLE, "unavailable")
            }
        }
    }

    /// Returns whether the error maps to 503, which clients retry.
    pub(crate) fn is_temporary(&self) -> bool {
        self.status().0 == StatusCode::SERVICE_UNAVAILABLE
    }

    /// Builds the JSON error response. The text appears twice: Twirp clients read `msg`, and other clients
    /// read `message`.
    pub(crate) fn response(&self) -> Response {
        let (status, code) = self.status();
        let text = self.to_string();
        let mut response = response::json(&json!({ "code": code, "msg": text, "message": text }));
        *response.status_mut() = status;
        response
    }
}
