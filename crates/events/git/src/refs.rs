//! Looks up refs in a mirror, and checks which commits are reachable from them.

use std::path::Path;
use std::time::Instant;

use domain::RepoId;
use egress::Trust;

use super::git::Git;
use super::{Error, Mirrors, ResolvedRef, Source};

impl Mirrors {
    /// Like [`Mirrors::ensure_commit`], but also requires that the commit is reachable from the source's ref. Forges
    /// store the commits of forks in the same repository, so without this check a forged push event could
    /// build a fork's code.
    ///
    /// # Errors
    /// Fails in the same cases as [`Mirrors::ensure_commit`], and with [`Error::NoSuchCommit`] if the commit is not
    /// reachable from the ref.
    pub async fn ensure_on_ref(&self, source: &Source) -> Result<ResolvedRef, Error> {
        let point = self.ensure_commit(source).await?;
        let dir = self.dir(source.repo);
        let since = Instant::now();
        if self.is_on_ref(&dir, &source.git_ref, &point.commit).await {
            return Ok(point);
        }
        let _guard = self.open(&dir).await?;
        // The mirror's copy of the ref may be stale, so fetch and check again.
        self.fetch(&dir, source.wanted(Trust::Registered), since).await?;
        if self.is_on_ref(&dir, &source.git_ref, &point.commit).await {
            return Ok(point);
        }
        let wanted = Some(format!("{} on {}", point.commit, source.git_ref));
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
        let since = Instant::now();
        if self.is_reachable(&dir, commit).await? {
            return Ok(true);
        }
        let _guard = self.open(&dir).await?;
        // The commit may have been pushed to a branch since the last fetch, so fetch and check again.
        self.fetch(&dir, source.wanted(Trust::Registered), since).await?;
        self.is_reachable(&dir, commit).await
    }

    async fn is_reachable(&self, dir: &Path, commit: &str) -> Result<bool, Error> {
        let args = ["for-each-ref", "--count=1", "--contains", commit, "refs/heads", "refs/tags"];
        Ok(!Git::new(dir, self.fetch_timeout).run(&args).await?.is_empty())
    }

    /// Whether `earlier` is in the history of `later`. False if the mirror lacks one of them.
    pub async fn history_contains(&self, repo: RepoId, later: &str, earlier: &str) -> bool {
        self.is_ancestor(&self.dir(repo), later, earlier).await
    }

    /// Whether `commit` is `tip` or one of its first parents. Other commits of the history came in by a merge, and the
    /// branch may never have held their files. False if the mirror lacks one of the two.
    pub async fn was_tip_of(&self, repo: RepoId, tip: &str, commit: &str) -> bool {
        let dir = self.dir(repo);
        let git = Git::new(&dir, self.fetch_timeout);
        let newer =
            git.run(&["rev-list", "--first-parent", "--count", tip, &format!("^{commit}"), "--"]).await;
        let Ok(count) = newer else { return false };
        let ancestor = format!("{tip}~{}", String::from_utf8_lossy(&count).trim());
        self.resolve(&dir, &ancestor).await.is_some_and(|found| found == commit)
    }

    /// Resolves a full ref or a short name in the mirror. For a short name, a branch wins over a tag.
    pub(super) async fn find_ref(&self, dir: &Path, name: &str) -> Option<ResolvedRef> {
        let full = if name.starts_with("refs/") {
            vec![name.to_owned()]
        } else {
            vec![format!("refs/heads/{name}"), format!("refs/tags/{name}")]
        };
        for git_ref in full {
            if let (Some(commit), true) =
                tokio::join!(self.resolve(dir, &git_ref), self.is_ref(dir, &git_ref))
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

    /// Returns whether exactly this ref exists. Uses `show-ref`, because `rev-parse` would accept a branch
    /// named `refs/tags/v1` in place of a missing tag.
    async fn is_ref(&self, dir: &Path, git_ref: &str) -> bool {
        let args = ["show-ref", "--quiet", "--verify", "--", git_ref];
        Git::new(dir, self.fetch_timeout).run(&args).await.is_ok()
    }

    async fn is_on_ref(&self, dir: &Path, git_ref: &str, commit: &str) -> bool {
        tokio::join!(self.is_ancestor(dir, git_ref, commit), self.is_ref(dir, git_ref)) == (true, true)
    }
}
