//! Makes sure that a mirror has a wanted commit, and fetches only if it does not.
//!
//! A *mirror* is this node's bare clone of a repository. A *source* names a repository, and the ref or commit that is
//! wanted from it. Three things recur here:
//! - [`Mirrors::open`] locks a mirror for a fetch, and first creates or repairs it.
//! - [`Mirrors::run_operation`] keeps mirrors from being evicted, and tries again if one was damaged.
//! - `since` is when the caller began to wait. A fetch that began after that is fresh enough, so callers that queue
//!   for one mirror share a fetch.

use std::path::{Path, PathBuf};
use std::time::Instant;

use domain::RepoId;
use egress::Trust;
use sha2::{Digest, Sha256};

use super::clone_url::Credentials;
use super::layout::SUBMODULES;
use super::text::contains_any;
use super::{ActionRepository, CloneUrl, Error, Mirrors, ResolvedRef, Source, check_ref, is_commit_id};

impl Mirrors {
    /// Makes sure that the mirror has the source's commit, fetching it if needed. If a branch and a tag have
    /// the same name, the branch is used, as in `actions/checkout`. The commit id may be abbreviated
    /// (Bitbucket Cloud sends 12 digits); the result has the full id.
    ///
    /// # Errors
    /// [`Error::BadRef`], [`Error::NoSuchCommit`], or git's failure, for example because the server is down.
    pub async fn ensure_commit(&self, source: &Source) -> Result<ResolvedRef, Error> {
        check_source(source)?;

        let since = Instant::now();
        self.run_operation(|| self.find_or_fetch(source, since)).await
    }

    async fn find_or_fetch(&self, source: &Source, since: Instant) -> Result<ResolvedRef, Error> {
        let dir = self.dir(source.repo);
        let _guard = self.open(&dir).await?;

        // Only a commit id is looked up without a fetch. A ref may have moved on the server.
        if !source.commit.is_empty()
            && let Some(commit) = self.resolve(&dir, &source.commit).await
        {
            return Ok(ResolvedRef { git_ref: source.git_ref.clone(), commit });
        }

        // `Registered` says that an administrator has named this server, so it may have a private address.
        self.fetch_source(&dir, source, Trust::Registered, since).await
    }

    /// Resolves the source's ref to a commit. Fetches first, unless the mirror has the ref and was fetched
    /// after `since`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Mirrors::ensure_commit`].
    pub async fn resolve_ref(&self, source: &Source, since: Instant) -> Result<ResolvedRef, Error> {
        let dir = self.dir(source.repo);
        // The mirror counts as used even if no fetch follows, which delays its eviction.
        self.note_use(&dir);

        if self.has_fetched(&dir, since)
            && let Some(resolved) = self.find_ref(&dir, &source.git_ref).await
        {
            return Ok(resolved);
        }

        self.ensure_commit(source).await
    }

    /// Fetches all branches and tags, unless the mirror was already fetched after `since`.
    ///
    /// # Errors
    /// Git's failure.
    pub async fn refresh(&self, source: &Source, since: Instant) -> Result<(), Error> {
        let dir = self.dir(source.repo);
        self.run_operation(|| async {
            let _guard = self.open(&dir).await?;
            self.fetch_branches_and_tags(&dir, &source.url, Trust::Registered, since).await
        })
        .await
    }

    /// Makes sure that a submodule's mirror has `commit`, and returns the mirror's path. `trust` says whether the
    /// server may have a private address.
    ///
    /// # Errors
    /// Fails in the same cases as [`Mirrors::ensure_commit`].
    pub(super) async fn ensure_submodule(
        &self,
        superproject: RepoId,
        url: CloneUrl,
        trust: Trust,
        commit: &str,
    ) -> Result<PathBuf, Error> {
        let dir = self.submodule_dir(superproject, &url);
        let _guard = self.open(&dir).await?;

        if self.resolve(&dir, commit).await.is_none() {
            let source =
                Source { repo: superproject, url, git_ref: String::new(), commit: commit.to_owned() };
            self.fetch_source(&dir, &source, trust, Instant::now()).await?;
            return Ok(dir);
        }

        // The mirror has the commit, but it may have been fetched with other credentials. So ask the server whether
        // the credentials in `url` may read it. If the server is unreachable, access is allowed.
        match self.check_access(&ActionRepository::new(url, trust), commit).await {
            Err(error) if is_access_denied(&error) => Err(error),
            _ => Ok(dir),
        }
    }

    /// Returns the directory of a submodule's mirror. Each superproject has its own, and so do fetches with and
    /// without credentials. That keeps a run from seeing commits fetched with credentials that it may not use.
    fn submodule_dir(&self, superproject: RepoId, url: &CloneUrl) -> PathBuf {
        let credentials_tag =
            if *url.credentials() == Credentials::Nobody { "as nobody" } else { "as given" };
        let hash = hex::encode(Sha256::digest(format!("{credentials_tag} {}", url.redacted())));

        self.root.join(format!("{superproject}{SUBMODULES}")).join(&hash[..40])
    }

    /// Fetches into the mirror in `dir`, and then resolves the source there. The caller must hold the mirror's lock.
    async fn fetch_source(
        &self,
        dir: &Path,
        source: &Source,
        trust: Trust,
        since: Instant,
    ) -> Result<ResolvedRef, Error> {
        let fetched_commit = self.fetch(dir, source.wanted(trust), since).await?;

        let not_found = |wanted: &str| Error::NoSuchCommit {
            wanted: Some(wanted.to_owned()),
            url: source.url.redacted(),
        };
        if !source.commit.is_empty() {
            let commit = fetched_commit.ok_or_else(|| not_found(&source.commit))?;
            Ok(ResolvedRef { git_ref: source.git_ref.clone(), commit })
        } else if !source.git_ref.is_empty() {
            self.find_ref(dir, &source.git_ref).await.ok_or_else(|| not_found(&source.git_ref))
        } else {
            let default_branch = self.default_branch(source.repo).await?;
            self.find_ref(dir, &default_branch).await.ok_or_else(|| not_found("the default branch"))
        }
    }
}

/// Checks the source's ref and commit before git sees them. Either may be empty.
fn check_source(source: &Source) -> Result<(), Error> {
    let Source { git_ref, commit, .. } = source;

    if !git_ref.is_empty() {
        check_ref(git_ref)?;
    }

    if !commit.is_empty() {
        check_ref(commit)?;
        if !is_commit_id(commit) && !is_abbreviated_id(commit) {
            return Err(Error::BadRef { found: commit.clone() });
        }
    }
    Ok(())
}

/// Whether the text is an abbreviated commit id, long enough to be unique.
fn is_abbreviated_id(text: &str) -> bool {
    (12..40).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b))
}

/// Whether the server answered and refused, as opposed to being unreachable.
fn is_access_denied(error: &Error) -> bool {
    match error {
        Error::NoSuchCommit { .. } => true,
        Error::Failed { stderr, .. } => contains_any(stderr, &["returned error: 403", "Permission denied"]),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_is_told_from_an_outage() {
        let failed = |stderr: &str| Error::Failed { action: "ls-remote".into(), stderr: stderr.to_owned() };
        assert!(is_access_denied(&failed(
            "fatal: unable to access 'x': The requested URL returned error: 403"
        )));
        assert!(is_access_denied(&failed("git@x: Permission denied (publickey).")));
        assert!(!is_access_denied(&failed(
            "fatal: unable to access 'x': The requested URL returned error: 503"
        )));
    }
}
