//! Why large files cannot be fetched.

use std::{fmt, io};

use reqwest::{StatusCode, Url};
use tokio::task::JoinError;

use super::limits::{MAX_ANSWER_BYTES, MAX_BYTES, MAX_FILES, MAX_REDIRECTS};
use super::pointer::PointerError;
use crate::InvalidCloneUrl;
use crate::clone_url::Credentials;
use crate::config_file_error::ConfigFileError;
use crate::submodule_error::ScopeHint;
use crate::text::quote_path;

#[derive(Debug, thiserror::Error)]
pub enum LfsError {
    #[error("{}: {error}", quote_path(path))]
    Unreadable { path: String, error: io::Error },
    #[error("{}: {error}", quote_path(path))]
    Pointer { path: String, error: PointerError },
    #[error("{files} of {bytes} bytes, the limits are {MAX_FILES} of {MAX_BYTES} bytes")]
    TooLarge { files: usize, bytes: u64 },
    #[error("large files can only be fetched over http or https, but the repository's URL is {url}")]
    NotHttp { url: String },
    #[error(
        "cannot fetch those of the submodule {origin}; remove `lfs: true`, and run `git lfs pull` in a step"
    )]
    OfSubmodule { origin: String },
    #[error(".lfsconfig: {0}")]
    Config(ConfigFileError),
    #[error(".lfsconfig: invalid URL: {0}")]
    ConfiguredUrl(InvalidCloneUrl),
    #[error(
        ".lfsconfig: {url} is refused: it names another server than the repository's, or has a password in it"
    )]
    OtherServer { url: String },
    #[error("{url}: {error}")]
    Endpoint { url: String, error: url::ParseError },
    #[error(transparent)]
    Server(#[from] MaskedError),
    #[error("cannot use this node's cache of large files: {0}")]
    Cache(io::Error),
    #[error(
        "this node's cached copies are damaged, even after downloading them again; check the node's disk"
    )]
    DamagedCache,
    /// A download failed, and the stored credentials were withheld from it.
    #[error("{error}{hint}")]
    OutOfScope { error: Box<LfsError>, hint: ScopeHint },
    #[error(transparent)]
    Task(JoinError),
}

impl From<LfsError> for crate::Error {
    fn from(why: LfsError) -> Self {
        Self::LargeFiles { why: Box::new(why) }
    }
}

/// A failed exchange with a server. It may quote the server, so it is shown only as a [`MaskedError`].
#[derive(Debug, thiserror::Error)]
pub(super) enum ServerError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error(transparent)]
    Encode(serde_json::Error),
    #[error("{url}: {error}")]
    BatchUrl { url: String, error: url::ParseError },
    #[error("{url} answered {status}")]
    Status { url: RedactedUrl, status: StatusCode },
    #[error("{url}: {error}")]
    Body { url: RedactedUrl, error: reqwest::Error },
    #[error("{url}: the answer has more than {MAX_ANSWER_BYTES} bytes")]
    AnswerTooLarge { url: RedactedUrl },
    #[error("cannot parse the answer of {url}: {quote}")]
    Malformed { url: RedactedUrl, quote: String },
    #[error("{url} supports only {transfer:?} transfers")]
    Transfer { url: RedactedUrl, transfer: String },
    #[error("{url} does not have object {oid}: {quote:?}")]
    NoObject { url: RedactedUrl, oid: String, quote: String },
    #[error("a link to an object: {0}")]
    Link(url::ParseError),
    #[error("{url} redirects: {error}")]
    Redirect { url: RedactedUrl, error: url::ParseError },
    #[error("{url} redirects more than {MAX_REDIRECTS} times")]
    TooManyRedirects { url: RedactedUrl },
    #[error("object {oid} of {url}: {error}")]
    Write { url: RedactedUrl, oid: String, error: io::Error },
    #[error("object {oid} of {url}: size or digest does not match the pointer ({size} bytes expected)")]
    Mismatch { url: RedactedUrl, oid: String, size: u64 },
    #[error("cannot fetch through a peer: {0}")]
    Relay(io::Error),
    /// The relay's protocol carries the peer's error as a line of text.
    #[error("{line}")]
    AtPeer { line: String },
}

/// Shows a server's error with the password masked, because some servers echo what they were sent.
#[derive(thiserror::Error)]
pub struct MaskedError {
    pub(super) error: Box<ServerError>,
    pub(super) credentials: Credentials,
}

impl fmt::Display for MaskedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.credentials.redact(&self.error.to_string()))
    }
}

impl fmt::Debug for MaskedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MaskedError").field(&self.to_string()).finish()
    }
}

/// Why a request to a server got no answer, or only a part of one.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionError {
    #[error("{url} is not an http or https URL")]
    NotHttp { url: RedactedUrl },
    #[error("refused to contact the server: {0}")]
    Refused(egress::Refused),
    #[error(transparent)]
    Client(reqwest::Error),
    #[error("{url}: {}", describe_cause(error))]
    Request { url: RedactedUrl, error: reqwest::Error },
}

impl ConnectionError {
    pub(crate) fn request(url: &Url, error: reqwest::Error) -> Self {
        Self::Request { url: url.into(), error: error.without_url() }
    }
}

fn describe_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    let timed_out = if error.is_timeout() { "timed out: " } else { "" };
    format!("{timed_out}{cause}")
}

/// A URL without its query, fragment and credentials, any of which may grant access.
#[derive(Debug)]
pub(crate) struct RedactedUrl(String);

impl From<&Url> for RedactedUrl {
    fn from(url: &Url) -> Self {
        let mut url = url.clone();
        url.set_query(None);
        url.set_fragment(None);
        let _ = (url.set_username(""), url.set_password(None));
        Self(url.into())
    }
}

impl fmt::Display for RedactedUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_error_shows_no_password_and_no_query() -> Result<(), url::ParseError> {
        let url = Url::parse("https://git.example/s3cret?signature=abc")?;
        let error = Box::new(ServerError::TooManyRedirects { url: (&url).into() });
        let credentials = Credentials::Basic("ann".to_owned(), "s3cret".to_owned());
        let error = crate::Error::from(LfsError::from(MaskedError { error, credentials }));
        assert_eq!(
            error.to_string(),
            "large files (Git LFS): https://git.example/*** redirects more than 3 times"
        );
        assert!(!format!("{error:?}").contains("s3cret"), "{error:?}");
        Ok(())
    }
}
