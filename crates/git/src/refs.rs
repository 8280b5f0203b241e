//! Finds refs in a mirror, and the commits that they contain.

use std::path::Path;

use domain::RepoId;
use egress::Trust;

use super::git::Git;
use super::{Error, Mirrors, ResolvedRef, Source};

impl Mirrors {
    /// Like [`Mirrors::ensure`], but the commit must be reachable from the source's full ref now. Someone who
    /// may report a push must not be able to choose any commit that the server has, because forges also store
    /// the commits of forks.
    ///
    /// # Errors
    /// As [`Mirrors::ensure`]. [`Error::NoSuchCommit`] if the ref does not lead to the commit.
    pub async fn ensure_on_ref(&self, source: &Source) -> Result<ResolvedRef, Error> {
        let point = self.ensure(source).await?;
        let dir = self.dir(source.repo);
        if self.is_on_ref(&dir, &source.git_ref, &point.commit).await {
            return Ok(point);
        }
        let lock = self.lock(&dir);
        let _guard = lock.lock().await;
        // The mirror may have had the commit before the ref included it.
        self.fetch(&dir, &source.url, &source.git_ref, &source.commit, Trust::Registered).await?;
        if self.is_on_ref(&dir, &source.git_ref, &point.commit).await {
            return Ok(point);
        }
        let wanted = format!("{} on {}", point.commit, source.git_ref);
        Err(Error::NoSuchCommit { wanted, url: source.url.redacted() })
    }

    async fn is_ancestor(&self, dir: &Path, git_ref: &str, commit: &str) -> bool {
        let args = ["merge-base", "--is-ancestor", commit, git_ref];
        Git::new(dir, self.fetch_timeout).run(&args).await.is_ok()
    }

    /// Whether a branch or tag includes a commit that the mirror has. If so, everyone who may read the
    /// repository may see the commit.
    pub async fn is_on_branch_or_tag(&self, source: &Source, commit: &str) -> Result<bool, Error> {
        let dir = self.dir(source.repo);
        if self.is_reachable(&dir, commit).await? {
            return Ok(true);
        }
        let lock = self.lock(&dir);
        let _guard = lock.lock().await;
        // A branch may include it since the last fetch.
        self.fetch(&dir, &source.url, &source.git_ref, &source.commit, Trust::Registered).await?;
        self.is_reachable(&dir, commit).await
    }

    async fn is_reachable(&self, dir: &Path, commit: &str) -> Result<bool, Error> {
        let args = ["for-each-ref", "--count=1", "--contains", commit, "refs/heads", "refs/tags"];
        Ok(!Git::new(dir, self.fetch_timeout).run(&args).await?.is_empty())
    }

    /// Whether `earlier` is in the history of `later`. False if the mirror lacks one of them.
    pub async fn contains(&self, repo: RepoId, later: &str, earlier: &str) -> bool {
        self.is_ancestor(&self.dir(repo), later, earlier).await
    }

    /// Finds a full ref, or a branch or tag of this name.
    pub(super) async fn find(&self, dir: &Path, name: &str) -> Option<ResolvedRef> {
        let full = if name.starts_with("refs/") {
            vec![name.to_owned()]
        } else {
            vec![format!("refs/heads/{name}"), format!("refs/tags/{name}")]
        };
        for git_ref in full {
            if let Some(commit) = self.resolve(dir, &git_ref).await
                && self.is_ref(dir, &git_ref).await
            {
                return Some(ResolvedRef { git_ref, commit });
            }
        }
        None
    }

    /// Whether the mirror had this full ref at its last fetch.
    pub async fn has_ref(&self, repo: RepoId, git_ref: &str) -> bool {
        self.is_ref(&self.dir(repo), git_ref).await
    }

    /// Checks the exact ref. `rev-parse` would accept a branch named `refs/tags/v1` in place of a missing tag.
    async fn is_ref(&self, dir: &Path, git_ref: &str) -> bool {
        let args = ["show-ref", "--quiet", "--verify", "--", git_ref];
        Git::new(dir, self.fetch_timeout).run(&args).await.is_ok()
    }

    async fn is_on_ref(&self, dir: &Path, git_ref: &str, commit: &str) -> bool {
        self.is_ancestor(dir, git_ref, commit).await && self.is_ref(dir, git_ref).await
    }
}
