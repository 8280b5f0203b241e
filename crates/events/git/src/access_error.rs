//! Why a repository's stored URL and credentials do not work.

use domain::RepoName;
use secrets::OpenError;

use crate::{Error, InvalidCloneUrl};

/// Why the stored settings of a repository give no URL to fetch from. No message shows credentials.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    #[error("the clone URL: {0}")]
    Url(InvalidCloneUrl),
    #[error("the credentials of {repo}: {error}")]
    Sealed { repo: RepoName, error: OpenError },
    /// The kind of the credentials does not suit the URL's scheme.
    #[error("the credentials of {repo}: {error}")]
    Unsuitable { repo: RepoName, error: InvalidCloneUrl },
}

/// Why a repository's server was not asked about the credentials, or did not accept them.
#[derive(Debug, thiserror::Error)]
pub enum CredentialCheckError {
    #[error(transparent)]
    Access(#[from] AccessError),
    #[error(transparent)]
    Git(Error),
}
