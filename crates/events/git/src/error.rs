//! Why a fetch, a read of a mirror or a checkout has failed.

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// git could not be started, or its directory could not be used.
    #[error("git: {action}: {source}")]
    Io { action: String, source: std::io::Error },
    #[error("git {action} failed: {stderr}")]
    Failed {
        action: String,
        /// The end of git's stderr, with credentials masked.
        stderr: String,
    },
    /// The server's address is not allowed.
    #[error("refused to contact the server of {url}: {source}")]
    Refused {
        /// The repository's URL, without credentials.
        url: String,
        source: egress::Refused,
    },
    #[error("git {action} timed out after {}", common::duration::format(seconds.saturating_mul(1000)))]
    TimedOut { action: String, seconds: u64 },
    #[error("{server} does not answer")]
    Silent { server: String },
    #[error("git {action} wrote more than {limit} bytes; the repository is too large for this operation")]
    TooMuchOutput { action: String, limit: usize },
    #[error(
        "too many files have changed: the limit is {}, or fewer with long paths",
        crate::MAX_CHANGED_PATHS
    )]
    TooManyChanges,
    #[error(
        "invalid ref {found:?}: it must have at most 255 characters, no leading - and no control characters"
    )]
    BadRef { found: String },
    #[error("invalid path {found:?}: it must be relative, without .. and without symbolic links")]
    BadPath { found: String },
    #[error("{}", match wanted {
        Some(wanted) => format!("{wanted} was not found in {url}"),
        None => format!("cannot find or read the repository {url}"),
    })]
    NoSuchCommit {
        /// The commit or ref that was looked for. None if the whole repository is missing or may not be read.
        wanted: Option<String>,
        /// The repository's URL, without credentials.
        url: String,
    },
    /// A submodule is invalid or cannot be fetched.
    #[error("submodule {place}: {why}")]
    Submodule {
        /// The submodule's path.
        place: String,
        why: Box<crate::SubmoduleError>,
    },
    /// Git LFS files cannot be fetched.
    #[error("large files (Git LFS): {why}")]
    LargeFiles { why: Box<crate::LfsError> },
    #[error("cannot use the changes of this trial: {why}")]
    Trial { why: String },
    /// A commit's workflow files exceed the limit on their number or total size.
    #[error("{path}: {why}")]
    TooLarge {
        /// The workflow directory.
        path: String,
        /// A message with the actual amount and the limit.
        why: String,
    },
}
