//! [`Mirrors`], a node's store of bare git repositories. It has one mirror for each repository, which is fetched
//! incrementally, and from which all workspaces are made.
//!
//! This file has the store's settings and its simplest reads. Fetches, merges and upkeep are in modules above it.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use domain::{CloneCredential, Repo, RepoId, Sealed};
use egress::Trust;
use parking_lot::Mutex;
use secrets::{Purpose, Vault};

use super::git::Git;
use super::relay::{Relay, RelayAccess};
use super::remote::Remote;
use super::silence::Servers;
use super::upkeep::usage::Usage;
use super::{AccessError, CloneUrl, Error, is_commit_id};

/// How long the time of a fetch is remembered. It exceeds the longest wait for a mirror's lock.
const MAX_REMEMBERED_AGE: Duration = Duration::from_secs(3600);
/// What the file `HEAD` names in a repository that keeps its refs in reftables.
const REFTABLE_PLACEHOLDER: &str = "refs/heads/.invalid";

/// All mirrors of a node. Clones share their locks.
#[derive(Debug, Clone)]
pub struct Mirrors {
    pub(super) root: PathBuf,
    pub(super) fetch_timeout: Duration,
    vault: Vault,
    /// Set on a worker, which fetches private repositories through a peer.
    pub(super) relay: Option<Arc<dyn Relay>>,
    pub(super) action_copies: Option<Arc<dyn crate::ActionCopies>>,
    pub(super) usage: Arc<Mutex<Usage>>,
    /// See [`Mirrors::impatient`].
    servers: Option<Arc<Servers>>,
    /// When the last successful fetch began. See [`Mirrors::has_fetched`] for the keys.
    fetched: Arc<Mutex<HashMap<PathBuf, Instant>>>,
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
            action_copies: None,
            usage: Arc::default(),
            servers: None,
            fetched: Arc::default(),
        }
    }

    /// Makes commands fail early while their server is silent. For work that is tried again later, unlike a job's.
    #[must_use]
    pub fn impatient(self) -> Self {
        Self { servers: Some(Arc::default()), ..self }
    }

    pub(super) async fn open_remote(
        &self,
        url: &CloneUrl,
        trust: Trust,
        mirror: &Path,
    ) -> Result<Remote, Error> {
        let mut remote = Remote::open(url, trust, &self.root, mirror).await?;
        remote.server = self.servers.as_ref().map(|servers| servers.get(url.server()));
        Ok(remote)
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
        let credential = &repo.access.clone;

        // With a relay, the peer adds the credentials.
        if let Some(relay) = &self.relay
            && *credential != CloneCredential::Nobody
        {
            return Ok(url.through(RelayAccess { relay: Arc::clone(relay), repo: repo.name.clone() }));
        }

        let decrypt = |sealed: &Sealed| {
            let opened = self.vault.open(repo.sealing_name(), Purpose::Fetching, &sealed.0);
            opened.map_err(|error| AccessError::Sealed { repo: repo.name.clone(), error })
        };
        let with_credentials = match credential {
            CloneCredential::Nobody => Ok(url),
            CloneCredential::Token(token) => url.with_token(&decrypt(token)?),
            CloneCredential::Key(key) => url.with_key(&decrypt(key)?),
        };
        with_credentials.map_err(|error| AccessError::Unsuitable { repo: repo.name.clone(), error })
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

    /// Returns the server's default branch as of the last fetch, as a full ref (`refs/heads/main`).
    ///
    /// # Errors
    /// The mirror cannot be read. [`Mirrors::ensure_commit`] creates it.
    pub async fn default_branch(&self, repo: RepoId) -> Result<String, Error> {
        self.head(&self.dir(repo)).await
    }

    /// Returns the full ref that the `HEAD` of the mirror in `dir` points to.
    pub(super) async fn head(&self, dir: &Path) -> Result<String, Error> {
        // Reading the file is cheaper than starting git.
        let text = tokio::fs::read_to_string(dir.join("HEAD")).await.unwrap_or_default();
        if let Some(git_ref) = text.strip_prefix("ref: ")
            && !git_ref.starts_with(REFTABLE_PLACEHOLDER)
        {
            return Ok(git_ref.trim().to_owned());
        }

        let output = Git::new(dir, self.fetch_timeout).run(&["symbolic-ref", "HEAD"]).await?;
        Ok(String::from_utf8_lossy(&output).trim().to_owned())
    }

    /// Returns the full id of the commit that a ref or an id names, if the mirror in `dir` has it. Does not fetch.
    pub(super) async fn resolve(&self, dir: &Path, name: &str) -> Option<String> {
        let peeled = format!("{name}^{{commit}}");
        let git = Git::new(dir, self.fetch_timeout);
        let output =
            git.run(&["rev-parse", "--quiet", "--verify", "--end-of-options", &peeled]).await.ok()?;

        let id = String::from_utf8_lossy(&output).trim().to_owned();
        is_commit_id(&id).then_some(id)
    }

    /// Returns whether a successful fetch began after `since`. `key` is a mirror's directory, which stands
    /// for its branches and tags, or that directory joined with other refs, such as `refs/pull/7/*`.
    pub(super) fn has_fetched(&self, key: &Path, since: Instant) -> bool {
        self.fetched.lock().get(key).is_some_and(|at| *at >= since)
    }

    /// Call before a mirror is emptied.
    pub(super) fn forget_fetches(&self, mirror: &Path) {
        self.fetched.lock().retain(|key, _| !key.starts_with(mirror));
    }

    pub(super) fn note_fetch(&self, key: &Path, begun: Instant) {
        let mut fetched = self.fetched.lock();
        fetched.retain(|_, at| at.elapsed() < MAX_REMEMBERED_AGE);
        fetched.insert(key.to_owned(), begun);
    }
}
