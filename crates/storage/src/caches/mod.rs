//! Caches: files that jobs store for later jobs under a key. Runs on the same ref and on refs that come from
//! it can use them.
//!
//! The index is in the replicated state. The bytes are a blob on the node that stored them, and other nodes
//! fetch them when needed. A cache may disappear at any time: that is a miss, never an error.

mod access;
pub mod archive;
pub mod key;
pub mod paths;
pub mod unpack;

pub use access::{CacheAccess, SaveDenied};

use std::io;

pub use archive::{ArchiveSummary, Limits};
pub use paths::{Paths, Root};
pub use unpack::{Destinations, UnpackSummary, unpack};

#[cfg(test)]
mod tests;

/// Size of reads and writes, and of what one thread passes to the next.
pub const CHUNK_BYTES: usize = 512 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cache key {key:?}: {why}")]
    BadKey {
        /// The start of the key.
        key: String,
        why: String,
    },
    #[error("cache path {path:?}: {why}")]
    BadPath {
        /// The start of the path.
        path: String,
        why: &'static str,
    },
    #[error(transparent)]
    BadPattern(#[from] crate::artifacts::Error),
    /// An entry in a cache's archive that no node would have written.
    #[error("cannot restore the cache: entry {entry:?} {why}")]
    BadEntry {
        /// The start of the entry's name.
        entry: String,
        why: &'static str,
    },
    #[error("cache: {what} is over the limit of {limit}")]
    LimitExceeded { what: &'static str, limit: u64 },
    #[error("cache: cannot {action}: {source}")]
    Io { action: String, source: io::Error },
}

impl From<safe_fs::Error> for Error {
    fn from(error: safe_fs::Error) -> Self {
        match error {
            safe_fs::Error::Io { path, source } => {
                Self::Io { action: format!("list {}", path.display()), source }
            }
            safe_fs::Error::LimitExceeded { what, limit } => {
                Self::LimitExceeded { what, limit: limit as u64 }
            }
        }
    }
}

pub(crate) fn io_error(action: impl Into<String>) -> impl FnOnce(io::Error) -> Error {
    let action = action.into();
    move |source| Error::Io { action, source }
}
