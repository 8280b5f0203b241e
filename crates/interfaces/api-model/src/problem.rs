//! The API's errors, sent as `application/problem+json`. Each error code has one HTTP status and one CLI exit
//! code.

use domain::{Refusal, Reply};
use http::StatusCode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Machine-readable error code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Code {
    /// A field, a parameter or the body is invalid.
    Invalid,
    /// The token is missing, unknown or expired, or the signature is missing or wrong.
    Unauthorized,
    /// The token or signature is valid but does not allow this.
    Forbidden,
    /// The requested object does not exist.
    NotFound,
    /// The API has no such path.
    NoRoute,
    /// The path exists but does not support this method.
    MethodNotAllowed,
    /// The body was not received in time.
    RequestTimeout,
    /// The current state does not allow the change, or a key or name is already taken.
    Conflict,
    /// The change would lift a protection, and the request has `Troupe-Keep: protections`. Nothing was changed.
    LiftsProtection,
    /// The body or the command is too large.
    TooLarge,
    /// The body is compressed, which is not supported.
    UnsupportedEncoding,
    /// The requested range is outside of the file.
    RangeNotSatisfiable,
    /// The queue is full. Try again later.
    QueueFull,
    /// There is no leader or no quorum, or the node is overloaded or not ready. Nothing was changed; try
    /// again later.
    Unavailable,
    /// The leader was lost during the request, so the change may or may not have been made. Repeat the
    /// request with the same idempotency key.
    OutcomeUnknown,
    /// The disk of this node or of the leader is nearly full. Nothing was changed.
    NoSpace,
    /// No copy of the log or artifact can be reached.
    OutputUnavailable,
    /// An internal error, caused by a bug in Troupe.
    Internal,
}

impl Code {
    #[must_use]
    pub fn status(self) -> StatusCode {
        match self {
            Self::Invalid => StatusCode::BAD_REQUEST,
            Self::Unauthorized => StatusCode::UNAUTHORIZED,
            Self::Forbidden => StatusCode::FORBIDDEN,
            Self::NotFound | Self::NoRoute => StatusCode::NOT_FOUND,
            Self::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
            Self::RequestTimeout => StatusCode::REQUEST_TIMEOUT,
            Self::Conflict | Self::LiftsProtection => StatusCode::CONFLICT,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::UnsupportedEncoding => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Self::RangeNotSatisfiable => StatusCode::RANGE_NOT_SATISFIABLE,
            Self::QueueFull => StatusCode::TOO_MANY_REQUESTS,
            Self::Unavailable | Self::OutcomeUnknown | Self::OutputUnavailable => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            Self::NoSpace => StatusCode::INSUFFICIENT_STORAGE,
            Self::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    /// Returns the code's name in JSON, such as `not_found`.
    pub fn name(self) -> String {
        serde_json::to_value(self).ok().and_then(|name| Some(name.as_str()?.to_owned())).unwrap_or_default()
    }

    /// Returns the CLI's exit code for this error (docs/reference/cli.md).
    #[must_use]
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Invalid
            | Self::NoRoute
            | Self::MethodNotAllowed
            | Self::TooLarge
            | Self::RangeNotSatisfiable
            | Self::UnsupportedEncoding => 2,
            Self::NotFound => 3,
            Self::Unauthorized | Self::Forbidden | Self::Conflict | Self::LiftsProtection => 4,
            Self::RequestTimeout
            | Self::QueueFull
            | Self::Unavailable
            | Self::OutcomeUnknown
            | Self::NoSpace
            | Self::OutputUnavailable => 5,
            Self::Internal => 6,
        }
    }

    /// Returns the `Retry-After` value in seconds, or `None` if the error has no such header.
    pub fn retry_after(self) -> Option<&'static str> {
        match self {
            Self::QueueFull | Self::Unavailable | Self::OutcomeUnknown | Self::OutputUnavailable => Some("2"),
            // Wait longer, because someone has to free disk space first.
            Self::NoSpace => Some("60"),
            _ => None,
        }
    }
}

/// An error response: `application/problem+json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema, thiserror::Error)]
#[error("{detail}")]
pub struct Problem {
    /// HTTP status, repeated from the response.
    #[schemars(range(min = 400, max = 599))]
    pub status: u16,
    /// Machine-readable error code.
    pub code: Code,
    /// Human-readable explanation.
    pub detail: String,
    /// Name of the invalid field or parameter, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
}

impl Problem {
    #[must_use]
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self { status: code.status().as_u16(), code, detail: detail.into(), field: None }
    }

    #[must_use]
    pub fn invalid(field: &str, why: impl std::fmt::Display) -> Self {
        Self { field: Some(field.to_owned()), ..Self::new(Code::Invalid, format!("{field}: {why}")) }
    }

    #[must_use]
    pub fn not_found(what: &str, id: &dyn std::fmt::Display) -> Self {
        Self::new(Code::NotFound, format!("no {what} {id}"))
    }

    pub fn internal(error: impl std::fmt::Display) -> Self {
        Self::new(Code::Internal, error.to_string())
    }

    /// Converts an error from reading a log or artifact: 404 if the data is gone, otherwise 503.
    pub fn unreadable_output(error: std::io::Error) -> Self {
        let is_gone = error.kind() == std::io::ErrorKind::NotFound;
        Self::new(if is_gone { Code::NotFound } else { Code::OutputUnavailable }, error.to_string())
    }

    pub fn unexpected_reply(reply: Reply) -> Self {
        match reply {
            Reply::Refused(refusal) => refusal.into(),
            other => Self::internal(format!("unexpected reply from the state machine: {other:?}")),
        }
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let detail = refusal.to_string();
        match refusal {
            Refusal::NotFound { .. } => Self::new(Code::NotFound, detail),
            Refusal::QueueFull { .. } | Refusal::TooManyOpen { .. } => Self::new(Code::QueueFull, detail),
            Refusal::Invalid { field, .. } => Self { field: Some(field), ..Self::new(Code::Invalid, detail) },
            Refusal::StaleFence { .. }
            | Refusal::WrongState { .. }
            | Refusal::NotRebuildable { .. }
            | Refusal::NodeUnfit { .. }
            | Refusal::KeyConflict { .. }
            | Refusal::NameTaken { .. }
            | Refusal::AlreadyDone { .. }
            | Refusal::NumbersTaken { .. } => Self::new(Code::Conflict, detail),
        }
    }
}
