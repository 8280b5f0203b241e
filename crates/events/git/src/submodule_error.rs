//! Why a submodule cannot be checked out.

use std::{fmt, io};

use tokio::task::JoinError;

use crate::config_file_error::ConfigFileError;
use crate::{Error, InvalidCloneUrl};

/// No message shows credentials.
#[derive(Debug, thiserror::Error)]
pub enum SubmoduleError {
    #[error(transparent)]
    Config(ConfigFileError),
    #[error("it names more than {limit} submodules, the limit of one checkout")]
    TooManyInFile { limit: usize },
    #[error("the limits are {count} submodules and {depth} levels")]
    TooManyInCheckout { count: usize, depth: usize },
    #[error("invalid name {start:?}: it must have 1 to 255 bytes, without .. and control characters")]
    Name { start: String },
    #[error(
        "invalid path {start:?}: it must be relative, without .., .git, a leading - and control characters"
    )]
    Path { start: String },
    #[error("invalid URL: {0}")]
    Url(#[from] InvalidCloneUrl),
    #[error("invalid URL: it has a password in it; remove the password")]
    Password,
    #[error("its path goes through something that is not a directory")]
    NotDirectory,
    #[error("its directory is not empty")]
    NotEmpty,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{error}{}", hint.as_ref().map(ScopeHint::to_string).unwrap_or_default())]
    Fetch { error: Error, hint: Option<ScopeHint> },
    #[error(transparent)]
    Task(JoinError),
}

impl SubmoduleError {
    /// `place` is the path of the submodule, or of its `.gitmodules`.
    pub(super) fn at(self, place: &str) -> Error {
        Error::Submodule { place: place.to_owned(), why: Box::new(self) }
    }
}

/// Follows the error of a fetch from which the stored credentials were withheld.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScopeHint {
    pub repository: String,
}

impl fmt::Display for ScopeHint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "; the stored credentials fetch only what an administrator lists: troupe repo add NAME URL --submodule {}",
            self.repository
        )
    }
}
