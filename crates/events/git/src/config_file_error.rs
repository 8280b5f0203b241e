//! Why a commit's `.gitmodules` or `.lfsconfig` cannot be read.

/// Maximum size of `.gitmodules` or `.lfsconfig`.
pub(super) const MAX_BYTES: u64 = 1024 * 1024;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigFileError {
    /// The facts are as `git ls-tree` prints them, so the size of a directory is `-`.
    #[error(
        "expected a regular file of at most {MAX_BYTES} bytes, found a {kind} of mode {mode} and {size} bytes"
    )]
    NotSmallFile { kind: String, mode: String, size: String },
    #[error("{stderr}")]
    Syntax { stderr: String },
}
