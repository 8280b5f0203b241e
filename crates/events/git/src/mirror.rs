//! Keeps one bare mirror per repository on each node, fetched incrementally. All workspaces are made from it.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

pub use common::text::is_commit_id;
use domain::{CloneCredential, Repo, RepoId, Sealed};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::actions::ACTIONS;
use super::clone_url::Credentials;
use super::git::Git;
use super::relay::{Relay, RelayAccess};
use super::remote;
use super::upkeep::usage::Usage;
use super::{AccessError, ActionRepository, CloneUrl, Error, check_ref, lfs};
use egress::Trust;
use secrets::{Purpose, Vault};

/// Appended to a repository's id to name the directory with its submodule mirrors.
pub(super) const SUBMODULES: &str = ".submodules";
/// Mirrors of submodules and actions, and large files, are removed when they have not been used for this
/// long.
const MAX_UNUSED_AGE: Duration = Duration::from_secs(14 * 24 * 3600);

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

#[derive(Debug, Clone)]
pub struct Mirrors {
    pub(super) root: PathBuf,
    pub(super) fetch_timeout: Duration,
    vault: Vault,
    pub(super) relay: Option<Arc<dyn Relay>>,
    pub(super) usage: Arc<Mutex<Usage>>,
    // When the last successful fetch of each mirror began, and that of each ref outside of its branches and tags.
    pub(super) fetched: Arc<Mutex<HashMap<PathBuf, Instant>>>,
}

impl Mirrors {
    /// Keeps mirrors below `root`, which is created when first needed. `fetch_timeout` limits each git
    /// command.
    #[must_use]
    pub fn new(root: PathBuf, fetch_timeout: Duration) -> Self {
        Self {
            root,
            fetch_timeout,
            vault: Vault::default(),
            relay: None,
            usage: Arc::default(),
            fetched: Arc::default(),
        }
    }

    /// Sets the vault that decrypts repository credentials.
    #[must_use]
    pub fn with_vault(self, vault: Vault) -> Self {
        Self { vault, ..self }
    }

    #[must_use]
    pub fn vault(&self) -> &Vault {
        &self.vault
    }

    /// Returns a repository's clone URL with its decrypted credentials.
    ///
    /// # Errors
    /// Fails if the URL is invalid, or if the credentials cannot be decrypted or do not suit the URL's
    /// scheme. The message never shows credentials.
    pub fn clone_url(&self, repo: &Repo) -> Result<CloneUrl, AccessError> {
        let url = CloneUrl::parse(&repo.clone_url).map_err(AccessError::Url)?;
        if let Some(relay) = self.relay.clone().filter(|_| repo.access.clone != CloneCredential::Nobody) {
            return Ok(url.through(RelayAccess { relay, repo: repo.name.clone() }));
        }
        let open = |sealed: &Sealed| {
            let opened = self.vault.open(repo.sealing_name(), Purpose::Fetching, &sealed.0);
            opened.map_err(|error| AccessError::Sealed { repo: repo.name.clone(), error })
        };
        let url = match &repo.access.clone {
            CloneCredential::Nobody => Ok(url),
            CloneCredential::Token(token) => url.with_token(&open(token)?),
            CloneCredential::Key(key) => url.with_key(&open(key)?),
        };
        url.map_err(|error| AccessError::Unsuitable { repo: repo.name.clone(), error })
    }

    /// Returns the directory of all mirrors.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the mirror's directory.
    #[must_use]
    pub fn dir(&self, repo: RepoId) -> PathBuf {
        self.root.join(repo.to_string())
    }

    /// Whether this node has a mirror of the repository. Blocking.
    #[must_use]
    pub fn has_mirror(&self, repo: RepoId) -> bool {
        self.dir(repo).join("HEAD").exists()
    }

    /// Makes sure that the mirror has the source's commit, fetching it if needed. If a branch and a tag have
    /// the same name, the branch is used, as in `actions/checkout`. The commit id may be abbreviated
    /// (Bitbucket Cloud sends 12 digits); the result has the full id.
    ///
    /// # Errors
    /// [`Error::BadRef`], [`Error::NoSuchCommit`], or git's failure, for example because the server is down.
    pub async fn ensure_commit(&self, source: &Source) -> Result<ResolvedRef, Error> {
        for text in [&source.git_ref, &source.commit] {
            if !text.is_empty() {
                check_ref(text)?;
            }
        }
        if !source.commit.is_empty() && !is_commit_id(&source.commit) && !is_abbreviated_id(&source.commit) {
            return Err(Error::BadRef { found: source.commit.clone() });
        }
        let since = Instant::now();
        self.run_operation(|| self.find_or_fetch(source, since)).await
    }

    async fn find_or_fetch(&self, source: &Source, since: Instant) -> Result<ResolvedRef, Error> {
        let dir = self.dir(source.repo);
        let _guard = self.open(&dir).await?;
        if !source.commit.is_empty()
            && let Some(commit) = self.resolve(&dir, &source.commit).await
        {
            return Ok(ResolvedRef { git_ref: source.git_ref.clone(), commit });
        }
        self.fetch_source(&dir, source, Trust::Registered, since).await
    }

    /// Resolves the source's ref to a commit. Fetches first, unless the mirror has the ref and was fetched
    /// after `since`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Mirrors::ensure_commit`].
    pub async fn resolve_ref(&self, source: &Source, since: Instant) -> Result<ResolvedRef, Error> {
        let dir = self.dir(source.repo);
        self.note_use(&dir);
        if self.has_fetched(&dir, since)
            && let Some(point) = self.find(&dir, &source.git_ref).await
        {
            return Ok(point);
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

    /// Makes sure that a submodule's mirror has `commit`, and returns the mirror's path. Submodule mirrors
    /// are separate for each superproject, and for fetches with and without credentials. That keeps a run
    /// from seeing commits fetched with credentials that it may not use.
    ///
    /// # Errors
    /// Fails in the same cases as [`Mirrors::ensure_commit`].
    pub(super) async fn ensure_submodule(
        &self,
        owner: RepoId,
        url: CloneUrl,
        trust: Trust,
        commit: &str,
    ) -> Result<PathBuf, Error> {
        let all = self.submodules(owner);
        let credentials_tag =
            if *url.credentials() == Credentials::Nobody { "as nobody" } else { "as given" };
        let name = hex::encode(Sha256::digest(format!("{credentials_tag} {}", url.redacted())));
        let dir = all.join(&name[..40]);
        let _guard = self.open(&dir).await?;
        if self.resolve(&dir, commit).await.is_some() {
            // The commit may have been fetched with other credentials, so ask the server whether these may
            // read it. If the server is unreachable, access is allowed.
            match self.check_access(&ActionRepository::new(url, trust), commit).await {
                Err(error) if is_access_denied(&error) => return Err(error),
                _ => {}
            }
        } else {
            let source = Source { repo: owner, url, git_ref: String::new(), commit: commit.to_owned() };
            self.fetch_source(&dir, &source, trust, Instant::now()).await?;
        }
        Ok(dir)
    }

    async fn fetch_source(
        &self,
        dir: &Path,
        source: &Source,
        trust: Trust,
        since: Instant,
    ) -> Result<ResolvedRef, Error> {
        let point = |commit| ResolvedRef { git_ref: source.git_ref.clone(), commit };
        let commit = self.fetch(dir, source.wanted(trust), since).await?;
        let found = match (source.commit.as_str(), source.git_ref.as_str()) {
            ("", "") => self.find(dir, &self.default_branch(source.repo).await?).await,
            ("", git_ref) => self.find(dir, git_ref).await,
            _ => commit.map(point),
        };
        let wanted = [&source.commit, &source.git_ref].into_iter().find(|text| !text.is_empty());
        found.ok_or_else(|| Error::NoSuchCommit {
            wanted: Some(wanted.map_or_else(|| "the default branch".to_owned(), String::clone)),
            url: source.url.redacted(),
        })
    }

    /// Returns the server's default branch as of the last fetch, as a full ref (`refs/heads/main`).
    ///
    /// # Errors
    /// The mirror cannot be read. [`Mirrors::ensure_commit`] creates it.
    pub async fn default_branch(&self, repo: RepoId) -> Result<String, Error> {
        self.head(&self.dir(repo)).await
    }

    pub(super) async fn head(&self, dir: &Path) -> Result<String, Error> {
        // Reading the file saves a process. In a repository with reftables, it names a placeholder.
        let text = tokio::fs::read_to_string(dir.join("HEAD")).await.unwrap_or_default();
        if let Some(head) = text.strip_prefix("ref: ").filter(|head| !head.starts_with("refs/heads/.invalid"))
        {
            return Ok(head.trim().to_owned());
        }
        let head = Git::new(dir, self.fetch_timeout).run(&["symbolic-ref", "HEAD"]).await?;
        Ok(String::from_utf8_lossy(&head).trim().to_owned())
    }

    /// Removes the mirrors of repositories for which `used` is false, and returns their ids. Skips mirrors
    /// that are being fetched. Also removes submodule mirrors, action mirrors and large files that have been
    /// unused for `MAX_UNUSED_AGE`.
    ///
    /// # Errors
    /// The mirrors cannot be listed, or one of them cannot be removed.
    pub async fn remove_unused(&self, used: impl Fn(RepoId) -> bool) -> io::Result<Vec<RepoId>> {
        let mut entries = match tokio::fs::read_dir(&self.root).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut forgotten = Vec::new();
        while let Some(entry) = entries.next_entry().await? {
            let name = entry.file_name();
            let dir = entry.path();
            let Some(name) = name.to_str() else { continue };
            let (name, is_own) = name.strip_suffix(SUBMODULES).map_or((name, true), |name| (name, false));
            let Ok(repo) = name.parse() else { continue };
            let is_used = used(repo);
            if is_used && !is_own {
                self.remove_old_mirrors(&dir).await?;
                continue;
            }
            let Ok(_guard) = self.lock(&dir).try_lock_owned() else { continue };
            let removed = tokio::task::spawn_blocking(move || match is_used {
                true => lfs::remove_old(&dir, MAX_UNUSED_AGE),
                false => safe_fs::remove_tree(&dir),
            });
            removed.await.unwrap_or_else(|join| Err(io::Error::other(join)))?;
            forgotten.extend((is_own && !is_used).then_some(repo));
        }
        self.remove_old_mirrors(&self.root.join(ACTIONS)).await?;
        remote::remove_old_key_files(&self.root, self.fetch_timeout.saturating_mul(4))?;
        Ok(forgotten)
    }

    /// Removes the mirrors in `directory` that have been unused for `MAX_UNUSED_AGE`, except those being fetched.
    async fn remove_old_mirrors(&self, directory: &Path) -> io::Result<()> {
        let mut mirrors = match tokio::fs::read_dir(directory).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            mirrors => mirrors?,
        };
        while let Some(mirror) = mirrors.next_entry().await? {
            let mirror = mirror.path();
            let Ok(_guard) = self.lock(&mirror).try_lock_owned() else { continue };
            let removed = tokio::task::spawn_blocking(move || match is_unused(&mirror)? {
                true => safe_fs::remove_tree(&mirror),
                false => Ok(()),
            });
            removed.await.unwrap_or_else(|join| Err(io::Error::other(join)))?;
        }
        Ok(())
    }

    /// Returns the directory that holds a repository's submodule mirrors.
    fn submodules(&self, owner: RepoId) -> PathBuf {
        self.root.join(format!("{owner}{SUBMODULES}"))
    }

    pub(super) async fn resolve(&self, dir: &Path, name: &str) -> Option<String> {
        let peeled = format!("{name}^{{commit}}");
        let git = Git::new(dir, self.fetch_timeout);
        let found = git.run(&["rev-parse", "--quiet", "--verify", "--end-of-options", &peeled]).await.ok()?;
        let id = String::from_utf8_lossy(&found).trim().to_owned();
        is_commit_id(&id).then_some(id)
    }
}

/// Updates the modification time of the mirror's `HEAD`, which [`is_unused`] reads as the time of last use.
pub(super) fn mark_as_used(mirror: &Path) -> Result<(), Error> {
    let head = std::fs::File::open(mirror.join("HEAD"));
    let marked = head.and_then(|head| head.set_modified(SystemTime::now()));
    marked.map_err(|source| Error::Io { action: "mark a mirror as used".to_owned(), source })
}

/// Returns whether a mirror was last marked as used more than `MAX_UNUSED_AGE` ago.
fn is_unused(mirror: &Path) -> io::Result<bool> {
    let used = match std::fs::metadata(mirror.join("HEAD")) {
        // An evicted mirror has no `HEAD`, but still has the key of its server.
        Err(error) if error.kind() == io::ErrorKind::NotFound => std::fs::metadata(mirror)?.modified()?,
        metadata => metadata?.modified()?,
    };
    Ok(SystemTime::now().checked_sub(MAX_UNUSED_AGE).is_some_and(|limit| used < limit))
}

/// Whether the text is an abbreviated commit id, long enough to be unique.
fn is_abbreviated_id(text: &str) -> bool {
    (12..40).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b))
}

/// Whether the server answered and refused, as opposed to being unreachable.
fn is_access_denied(error: &Error) -> bool {
    match error {
        Error::NoSuchCommit { .. } => true,
        Error::Failed { stderr, .. } => {
            crate::actions::contains_any(stderr, &["returned error: 403", "Permission denied"])
        }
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
