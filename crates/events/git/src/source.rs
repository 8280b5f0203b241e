//! What a caller asks of a mirror, and what it gets back.

use domain::RepoId;

use super::CloneUrl;

/// A repository, and the ref or commit that is wanted from it.
#[derive(Debug, Clone)]
pub struct Source {
    pub repo: RepoId,
    pub url: CloneUrl,
    /// A full ref (`refs/heads/main`), or a branch or tag name. May be empty. If `commit` is empty too, the
    /// default branch is used.
    pub git_ref: String,
    /// The commit. Empty to use the commit that `git_ref` points to.
    pub commit: String,
}

/// A ref and commit that the mirror has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolvedRef {
    /// The source's ref. A branch or tag name is expanded to the full ref.
    pub git_ref: String,
    pub commit: String,
}
