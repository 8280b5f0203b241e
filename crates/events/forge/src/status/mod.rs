//! Builds the HTTP requests that set commit statuses, and interprets the responses.
//!
//! Does no I/O. Each forge's request format is in the module named after the forge.

mod dispatch;
mod response;

use std::fmt;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::{Digest, Sha256};

use crate::Forge;

pub use dispatch::request;
pub use response::{RetryDecision, classify_response, is_commit_missing};

/// The build state to report for a commit. Some forges map several states to the same value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum State {
    Pending,
    Running,
    Success,
    /// Passes, although jobs were left out. Only GitHub's checks have a state of their own for it.
    PartialSuccess,
    Failure,
    /// The result could not be determined.
    Error,
    Cancelled,
}

/// A commit status and where to send it.
#[derive(Clone, Copy)]
pub struct Status<'a> {
    pub forge: Forge,
    /// The base URL of the forge's API, with http or https: `https://api.github.com`, `https://HOST/api/v1`
    /// (Gitea, Forgejo), `https://HOST/api/v4` (GitLab), `https://api.bitbucket.org/2.0`,
    /// `https://HOST/rest/api/latest` (Data Center).
    pub api_url: &'a str,
    /// The repository's name on the forge, such as `owner/name`.
    pub repository: &'a str,
    /// The full commit id: 40 or 64 hexadecimal digits.
    pub commit: &'a str,
    /// The short name of a branch or tag that has the commit. Only GitLab keeps the statuses of refs apart.
    pub git_ref: Option<&'a str>,
    pub state: State,
    /// The name of the status. A new status replaces an earlier one with the same name on the same commit. A
    /// name that is too long for the forge is cut and made unique.
    pub context: &'a str,
    /// A one-line summary for people. It is truncated to the forge's limit.
    pub description: &'a str,
    /// The http or https URL that the forge links the status to.
    pub target_url: &'a str,
    /// A token with the right to set statuses.
    pub token: &'a str,
}

#[derive(Clone, PartialEq, Eq)]
pub struct Request {
    /// GET, POST, PUT, PATCH or DELETE.
    pub method: &'static str,
    pub url: String,
    /// The headers include the access token, so do not log their values.
    pub headers: Vec<(&'static str, String)>,
    /// A JSON document, or empty.
    pub body: String,
}

// Prints only the header names, because the values include the access token.
impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.headers.iter().map(|(name, _)| name).collect();
        let Self { method, url, body, .. } = self;
        write!(f, "Request {{ {method} {url}, headers: {names:?}, body: {body} }}")
    }
}

/// Why a commit status request cannot be built.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error("{} has no commit statuses", .forge.as_str())]
    NoStatuses { forge: Forge },
    #[error("{field}: expected {expected}")]
    Field { field: &'static str, expected: &'static str },
}

pub(crate) fn invalid_field(field: &'static str, expected: &'static str) -> RequestError {
    RequestError::Field { field, expected }
}

/// Builds a POST with a JSON body. GitHub refuses requests without a user agent.
pub(crate) fn post(
    status: &Status<'_>,
    path: &str,
    scheme: &str,
    accept: &'static str,
    body: &serde_json::Value,
) -> Request {
    Request {
        method: "POST",
        url: format!("{}{path}", status.api_url.trim_end_matches('/')),
        headers: vec![
            ("authorization", format!("{scheme} {}", status.token)),
            ("accept", accept.to_owned()),
            ("content-type", "application/json".to_owned()),
            ("user-agent", "troupe".to_owned()),
        ],
        body: body.to_string(),
    }
}

/// The characters that are percent-encoded in a path segment: all except letters, digits and `-._~`.
const PATH_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Percent-encodes text, including any `/`, so that it forms one URL path segment.
#[must_use]
pub fn encode_segment(text: &str) -> String {
    utf8_percent_encode(text, PATH_ESCAPES).to_string()
}

/// Percent-encodes a repository name for a URL path, keeping its `/` separators.
#[must_use]
pub fn encode_path(repository: &str) -> String {
    repository.split('/').map(encode_segment).collect::<Vec<_>>().join("/")
}

/// Truncates a name to `max_chars` characters, which must be at least 17. A truncated name ends in a hash of
/// the full name, so that different names stay distinct.
#[must_use]
pub fn shorten_unique(text: &str, max_chars: usize) -> String {
    if text.chars().count() <= max_chars {
        return text.to_owned();
    }
    let digest = hex::encode(&Sha256::digest(text)[..8]);
    text.chars().take(max_chars - 17).chain(['-']).chain(digest.chars()).collect()
}
