//! Finds where a commit has left a branch.

use domain::RepoId;

use super::Mirrors;

impl Mirrors {
    /// Returns the newest commit of `base_ref` that `commit` contains. None if they share no commit, or if the mirror
    /// lacks one of them. Fetches nothing.
    pub async fn branch_point(&self, repo: RepoId, base_ref: &str, commit: &str) -> Option<String> {
        self.merge_base(&self.dir(repo), base_ref, commit).await
    }
}
