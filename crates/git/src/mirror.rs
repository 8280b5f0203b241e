//! Keeps one bare mirror per repository on each node, fetched incrementally. All workspaces are made from it.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use domain::{CloneCredential, Repo, RepoId, Sealed};
use sha2::{Digest, Sha256};

use super::clone_url::Credentials;
use super::git::Git;
use super::remote;
use super::{ActionRepository, CloneUrl, Error, check_ref, lfs};
use egress::Trust;
use secrets::{Purpose, Vault};

/// Maximum size of a workflow file, in bytes.
pub const MAX_WORKFLOW_BYTES: u64 = 1024 * 1024;
/// Maximum number of workflow files in one commit.
pub const MAX_WORKFLOW_FILES: usize = 100;
/// For all workflow files of a commit together. One small push can name the same large file many times.
pub const MAX_WORKFLOWS_BYTES: usize = 8 * 1024 * 1024;

/// No checkout can have a longer path.
const MAX_PATH_BYTES: usize = 4096;
/// Suffix of the directory that has the mirrors of a repository's submodules.
const SUBMODULES: &str = ".submodules";
/// Mirrors of submodules and actions, and large files, are removed when they have not been used for this
/// long.
const MAX_UNUSED_AGE: Duration = Duration::from_secs(14 * 24 * 3600);

const WORKFLOW_DIRECTORIES: [&str; 4] =
    [".troupe/workflows", ".forgejo/workflows", ".gitea/workflows", ".github/workflows"];

#[derive(Debug, Clone)]
pub struct Source {
    pub repo: RepoId,
    pub url: CloneUrl,
    /// The event's full ref (`refs/heads/main`), or the name of a branch or tag. May be empty: with a commit,
    /// the ref is unknown; without one, this means the default branch.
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
    // One lock per repository and one for its submodules, so that each is fetched by one task at a time.
    // Those that wait usually find what they need.
    locks: Arc<Mutex<HashMap<PathBuf, Arc<tokio::sync::Mutex<()>>>>>,
    // When the last successful fetch of each mirror began.
    pub(super) fetched: Arc<Mutex<HashMap<PathBuf, Instant>>>,
}

impl Mirrors {
    /// Mirrors below `root`, which is created if needed. `fetch_timeout` limits each run of git.
    #[must_use]
    pub fn new(root: PathBuf, fetch_timeout: Duration) -> Self {
        Self { root, fetch_timeout, vault: Vault::default(), locks: Arc::default(), fetched: Arc::default() }
    }

    /// Adds the keys that decrypt the credentials of repositories.
    #[must_use]
    pub fn with_vault(self, vault: Vault) -> Self {
        Self { vault, ..self }
    }

    #[must_use]
    pub fn vault(&self) -> &Vault {
        &self.vault
    }

    /// The URL of a repository, with its credentials.
    ///
    /// # Errors
    /// A message for people, if the URL is invalid, or the credentials cannot be decrypted or do not fit the
    /// URL. Never shows credentials.
    pub fn clone_url(&self, repo: &Repo) -> Result<CloneUrl, String> {
        let url = CloneUrl::parse(&repo.clone_url).map_err(|error| format!("the clone URL: {error}"))?;
        let open = |sealed: &Sealed| {
            let opened = self.vault.open(repo.name.as_str(), Purpose::Fetching, &sealed.0);
            opened.map_err(|error| format!("the credentials of {}: {error}", repo.name))
        };
        let url = match &repo.access.clone {
            CloneCredential::Nobody => Ok(url),
            CloneCredential::Token(token) => url.with_token(&open(token)?),
            CloneCredential::Key(key) => url.with_key(&open(key)?),
        };
        url.map_err(|error| format!("the credentials of {}: {error}", repo.name))
    }

    /// The mirror's directory. Mounted read-only for workspaces that share its objects.
    #[must_use]
    pub fn dir(&self, repo: RepoId) -> PathBuf {
        self.root.join(repo.to_string())
    }

    /// Whether this node has a mirror of the repository. Blocking.
    #[must_use]
    pub fn has(&self, repo: RepoId) -> bool {
        self.dir(repo).join("HEAD").exists()
    }

    /// Makes sure that the mirror has the source's commit, and fetches only if it has not. If a branch and a
    /// tag have the same name, the branch is used, as in `actions/checkout`. A commit may be given by its
    /// first digits (Bitbucket Cloud sends 12); the result has the full id.
    ///
    /// # Errors
    /// [`Error::BadRef`], [`Error::NoSuchCommit`], or git's failure, for example because the server is down.
    pub async fn ensure(&self, source: &Source) -> Result<ResolvedRef, Error> {
        for text in [&source.git_ref, &source.commit] {
            if !text.is_empty() {
                check_ref(text)?;
            }
        }
        if !source.commit.is_empty() && !is_commit_id(&source.commit) && !is_abbreviated_id(&source.commit) {
            return Err(Error::BadRef { found: source.commit.clone() });
        }
        let dir = self.dir(source.repo);
        let lock = self.lock(&dir);
        let _guard = lock.lock().await;
        self.init(&dir).await?;
        if !source.commit.is_empty()
            && let Some(commit) = self.resolve(&dir, &source.commit).await
        {
            return Ok(ResolvedRef { git_ref: source.git_ref.clone(), commit });
        }
        self.fetch_source(&dir, source, Trust::Registered).await
    }

    /// The commit that a full ref points to, no older than `since`. Fetches only if there was no fetch since
    /// then.
    ///
    /// # Errors
    /// As [`Mirrors::ensure`].
    pub async fn resolve_ref(&self, source: &Source, since: Instant) -> Result<ResolvedRef, Error> {
        let dir = self.dir(source.repo);
        if self.has_fetched(&dir, since)
            && let Some(point) = self.find(&dir, &source.git_ref).await
        {
            return Ok(point);
        }
        self.ensure(source).await
    }

    /// Fetches branches and tags into the mirror that [`Mirrors::ensure`] has made, unless that happened after `since`.
    ///
    /// # Errors
    /// Git's failure.
    pub async fn refresh(&self, source: &Source, since: Instant) -> Result<(), Error> {
        let dir = self.dir(source.repo);
        let lock = self.lock(&dir);
        let _guard = lock.lock().await;
        if self.has_fetched(&dir, since) {
            return Ok(());
        }
        self.fetch(&dir, &source.url, "", "", Trust::Registered).await
    }

    fn has_fetched(&self, dir: &Path, since: Instant) -> bool {
        self.fetched.lock().unwrap_or_else(PoisonError::into_inner).get(dir).is_some_and(|at| *at >= since)
    }

    /// The mirror of a submodule's repository, with this commit. Each superproject has its own, and separate
    /// ones with and without credentials, so that no run sees what was fetched with credentials that it may
    /// not use.
    ///
    /// # Errors
    /// As [`Mirrors::ensure`].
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
        let lock = self.lock(&all);
        let _guard = lock.lock().await;
        if self.resolve(&dir, commit).await.is_some() {
            // The commit may have been fetched with other credentials. While the server is down, everyone gets it.
            let access = self.check_access(&ActionRepository { url, trust }, commit).await;
            if let Err(refused @ Error::NoSuchCommit { .. }) = access {
                return Err(refused);
            }
        } else {
            self.init(&dir).await?;
            let source = Source { repo: owner, url, git_ref: String::new(), commit: commit.to_owned() };
            self.fetch_source(&dir, &source, trust).await?;
        }
        mark_as_used(&dir)?;
        Ok(dir)
    }

    async fn fetch_source(&self, dir: &Path, source: &Source, trust: Trust) -> Result<ResolvedRef, Error> {
        let point = |commit| ResolvedRef { git_ref: source.git_ref.clone(), commit };
        self.fetch(dir, &source.url, &source.git_ref, &source.commit, trust).await?;
        let found = match (source.commit.as_str(), source.git_ref.as_str()) {
            ("", "") => self.find(dir, &self.default_branch(source.repo).await?).await,
            ("", git_ref) => self.find(dir, git_ref).await,
            (commit, _) => self.resolve(dir, commit).await.map(point),
        };
        let wanted = [&source.commit, &source.git_ref].into_iter().find(|text| !text.is_empty());
        found.ok_or_else(|| Error::NoSuchCommit {
            wanted: wanted.map_or_else(|| "the default branch".to_owned(), String::clone),
            url: source.url.redacted(),
        })
    }

    /// The branch that the server's `HEAD` pointed to at the last fetch, in full (`refs/heads/main`).
    ///
    /// # Errors
    /// The mirror cannot be read. [`Mirrors::ensure`] creates it.
    pub async fn default_branch(&self, repo: RepoId) -> Result<String, Error> {
        let dir = self.dir(repo);
        let head = Git::new(&dir, self.fetch_timeout).run(&["symbolic-ref", "HEAD"]).await?;
        Ok(String::from_utf8_lossy(&head).trim().to_owned())
    }

    /// The workflow files at a commit that [`Mirrors::ensure`] has fetched: `(path, bytes)`, sorted by name,
    /// from the first of the four workflow directories that exists. A file over [`MAX_WORKFLOW_BYTES`] is not
    /// read. It is replaced by blanks, one more than allowed, so that the parser refuses it like any bad file
    /// and the other files still work.
    ///
    /// # Errors
    /// [`Error::TooLarge`] if there are more than [`MAX_WORKFLOW_FILES`] or [`MAX_WORKFLOWS_BYTES`].
    pub async fn read_workflows(&self, repo: RepoId, commit: &str) -> Result<Vec<(String, Vec<u8>)>, Error> {
        let dir = self.dir(repo);
        let git = Git::new(&dir, self.fetch_timeout);
        let folders = WORKFLOW_DIRECTORIES.map(|folder| format!("{folder}/"));
        let mut args = vec!["ls-tree", "-z", "-l", "--full-tree", commit];
        args.extend(folders.iter().map(String::as_str));
        let listing = git.run(&args).await?;
        let listing = String::from_utf8_lossy(&listing);
        let owner = |record: &&str, folder: &str| {
            record.split_once('\t').is_some_and(|(_, path)| path.starts_with(folder))
        };
        for folder in &folders {
            let listing: Vec<&str> = listing.split('\0').filter(|record| owner(record, folder)).collect();
            let files = workflow_files(&listing);
            if let Some(why) = check_workflow_limits(&files) {
                return Err(Error::TooLarge { path: folder.trim_end_matches('/').to_owned(), why });
            }
            let mut read = Vec::with_capacity(files.len());
            for (path, object, size) in files {
                let bytes = match size > MAX_WORKFLOW_BYTES {
                    true => vec![b' '; MAX_WORKFLOW_BYTES as usize + 1],
                    false => git.run(&["cat-file", "blob", &object]).await?,
                };
                read.push((path, bytes));
            }
            if !listing.is_empty() {
                return Ok(read);
            }
        }
        Ok(Vec::new())
    }

    /// The full message of a commit that [`Mirrors::ensure`] has fetched.
    pub async fn message(&self, repo: RepoId, commit: &str) -> Result<String, Error> {
        let dir = self.dir(repo);
        let whole = Git::new(&dir, self.fetch_timeout).run(&["cat-file", "commit", commit]).await?;
        let whole = String::from_utf8_lossy(&whole);
        Ok(whole.split_once("\n\n").map_or_else(String::new, |(_, message)| message.to_owned()))
    }

    /// A file at a commit that [`Mirrors::ensure`] has fetched. None if the path does not exist or the file
    /// is larger than a workflow may be. Follows symbolic links from file to file within the repository.
    pub async fn read_file(&self, repo: RepoId, commit: &str, path: &str) -> Result<Option<Vec<u8>>, Error> {
        self.read_linked(&self.dir(repo), commit, path.split('/').map(str::to_owned).collect()).await
    }

    /// Git's mode of a file or symbolic link, and its content.
    pub(super) async fn read_entry(
        &self,
        dir: &Path,
        commit: &str,
        path: &str,
    ) -> Result<Option<(String, Vec<u8>)>, Error> {
        let git = Git::new(dir, self.fetch_timeout);
        if path.is_empty() || path.len() > MAX_PATH_BYTES {
            return Ok(None);
        }
        // Git would take a colon at the start for the syntax of pathspecs, and fail.
        let path = format!(":(literal){path}");
        let listing = git.run(&["ls-tree", "-z", "-l", "--full-tree", commit, "--", &path]).await?;
        let listing = String::from_utf8_lossy(&listing);
        // `MODE TYPE OBJECT SIZE<tab>PATH`
        let Some((facts, _)) = listing.trim_end_matches('\0').split_once('\t') else { return Ok(None) };
        let facts: Vec<_> = facts.split_whitespace().collect();
        match facts.as_slice() {
            [mode, "blob", object, size]
                if size.parse().is_ok_and(|size: u64| size <= MAX_WORKFLOW_BYTES) =>
            {
                Ok(Some(((*mode).to_owned(), git.run(&["cat-file", "blob", object]).await?)))
            }
            _ => Ok(None),
        }
    }

    /// Removes the mirrors of repositories that are not in use, except those being fetched, and returns the
    /// repositories. Also removes mirrors of submodules and actions, and large files, that have not been used
    /// for a long time.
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
            let (name, dir) = (entry.file_name(), entry.path());
            let Some(name) = name.to_str() else { continue };
            let (name, is_own) = name.strip_suffix(SUBMODULES).map_or((name, true), |name| (name, false));
            let Ok(repo) = name.parse() else { continue };
            let is_used = used(repo);
            let Ok(_guard) = self.lock(&dir).try_lock_owned() else { continue };
            let removed = tokio::task::spawn_blocking(move || match (is_used, is_own) {
                (true, true) => lfs::remove_old(&dir, MAX_UNUSED_AGE),
                (true, false) => remove_old(&dir),
                (false, _) => safe_fs::remove_tree(&dir),
            });
            removed.await.unwrap_or_else(|join| Err(io::Error::other(join)))?;
            forgotten.extend((is_own && !is_used).then_some(repo));
        }
        self.forget_actions().await?;
        remote::forget_old_keys(&self.root, self.fetch_timeout.saturating_mul(4))?;
        Ok(forgotten)
    }

    pub(super) fn lock(&self, dir: &Path) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = self.locks.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(locks.entry(dir.to_owned()).or_default())
    }

    /// The directory with the mirrors of a repository's submodules.
    fn submodules(&self, owner: RepoId) -> PathBuf {
        self.root.join(format!("{owner}{SUBMODULES}"))
    }

    pub(super) async fn init(&self, dir: &Path) -> Result<(), Error> {
        if !dir.join("HEAD").exists() {
            let io = |source| Error::Io {
                action: format!("make the mirror's directory {}", dir.display()),
                source,
            };
            tokio::fs::create_dir_all(dir).await.map_err(io)?;
            Git::new(dir, self.fetch_timeout).run(&["init", "--quiet", "--bare", "."]).await?;
        }
        Ok(())
    }

    pub(super) async fn resolve(&self, dir: &Path, name: &str) -> Option<String> {
        let peeled = format!("{name}^{{commit}}");
        let git = Git::new(dir, self.fetch_timeout);
        let found = git.run(&["rev-parse", "--quiet", "--verify", "--end-of-options", &peeled]).await.ok()?;
        let id = String::from_utf8_lossy(&found).trim().to_owned();
        is_commit_id(&id).then_some(id)
    }
}

/// Removes mirrors of submodules that have not been used for a long time.
fn remove_old(mirrors: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(mirrors)? {
        let dir = entry?.path();
        if is_unused(&dir)? {
            safe_fs::remove_tree(&dir)?;
        }
    }
    Ok(())
}

/// Notes the time, so that [`is_unused`] is false for a long time.
pub(super) fn mark_as_used(mirror: &Path) -> Result<(), Error> {
    let head = std::fs::File::open(mirror.join("HEAD"));
    let marked = head.and_then(|head| head.set_modified(SystemTime::now()));
    marked.map_err(|source| Error::Io { action: "mark a mirror as used".to_owned(), source })
}

/// Whether a mirror has not been marked as used for a long time.
pub(super) fn is_unused(mirror: &Path) -> io::Result<bool> {
    let used = match std::fs::metadata(mirror.join("HEAD")) {
        // A mirror without a HEAD was never complete.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
        metadata => metadata?.modified()?,
    };
    Ok(SystemTime::now().checked_sub(MAX_UNUSED_AGE).is_some_and(|limit| used < limit))
}

/// Whether the text is a whole commit id, written as git prints it.
pub fn is_commit_id(text: &str) -> bool {
    matches!(text.len(), 40 | 64) && text.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b))
}

/// Whether the text is an abbreviated commit id, long enough to be unique.
fn is_abbreviated_id(text: &str) -> bool {
    (12..40).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b))
}

/// `(path, object id, size)` of the regular YAML files in records of `ls-tree -z -l`.
fn workflow_files(listing: &[&str]) -> Vec<(String, String, u64)> {
    listing
        .iter()
        .filter_map(|record| {
            let (meta, path) = record.split_once('\t')?;
            let mut fields = meta.split_ascii_whitespace();
            let (mode, _kind, object, size) =
                (fields.next()?, fields.next()?, fields.next()?, fields.next()?);
            let yaml = path.ends_with(".yml") || path.ends_with(".yaml");
            (yaml && mode.starts_with("100")).then_some((
                path.to_owned(),
                object.to_owned(),
                size.parse().ok()?,
            ))
        })
        .collect()
}

/// Why these workflow files are too many or too large together.
fn check_workflow_limits(files: &[(String, String, u64)]) -> Option<String> {
    if files.len() > MAX_WORKFLOW_FILES {
        return Some(format!("{} workflow files, the limit is {MAX_WORKFLOW_FILES}", files.len()));
    }
    let size =
        |(path, _, size): &(String, String, u64)| path.len() + (*size).min(MAX_WORKFLOW_BYTES + 1) as usize;
    let bytes: usize = files.iter().map(size).sum();
    (bytes > MAX_WORKFLOWS_BYTES).then(|| {
        format!("the workflow files have {bytes} bytes together, the limit is {MAX_WORKFLOWS_BYTES}")
    })
}
