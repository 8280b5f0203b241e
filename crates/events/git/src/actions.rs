//! Mirrors of repositories with published actions. The jobs of all repositories share them.
//!
//! An action's mirror has only the commits that were asked for, without their history.

use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, lchown};
use std::path::{Component, Path, PathBuf};
use std::time::Instant;

use domain::RepoId;
use sha2::{Digest, Sha256};
use tokio::sync::OwnedMutexGuard;

use super::checkout::{change_owner, components, move_into_workspace};
use super::clone_url::Credentials;
use super::fetch::Wanted;
use super::git::Git;
use super::mirror::is_commit_id;
use super::remote::Remote;
use super::remote_refs::HEAD;
use super::staging::{self, Commit};
use super::upkeep::remove_stale_locks;
use super::{CloneUrl, Error, Mirrors, ResolvedRef, Source, check_ref};
use egress::Trust;

/// The directory for action mirrors, next to the repository mirrors. Its name is not a valid repository id.
pub(super) const ACTIONS: &str = "actions";
/// The mode that git gives to symbolic links.
const SYMLINK_MODE: &str = "120000";
/// Maximum length of a chain of symbolic links when reading a file.
const MAX_LINKS: usize = 8;
/// Fragments of git's error output that mean the repository is missing. A private repository looks the same,
/// or makes the server ask for a password.
const NO_REPOSITORY_MESSAGES: [&str; 7] = [
    "Repository not found",
    "/' not found",
    "repository not exported",
    "does not appear to be a git repository",
    "could not read Username",
    "Authentication failed",
    // A redirect: the repository has moved, and git is not allowed to follow redirects.
    "returned error: 30",
];
/// The git server's error text for a missing commit.
const NO_COMMIT_MESSAGE: &str = "not our ref";

/// A repository that contains actions. `trust` says whether the URL came from the configuration or from a
/// workflow file.
#[derive(Debug, Clone)]
pub struct ActionRepository {
    pub url: CloneUrl,
    pub trust: Trust,
    /// Set for a run's own repository. Its files come from its usual mirror, which must have the commit: the server
    /// lacks those of trials and of some merges.
    pub own: Option<RepoId>,
}

impl ActionRepository {
    #[must_use]
    pub fn new(url: CloneUrl, trust: Trust) -> Self {
        Self { url, trust, own: None }
    }
}

impl Mirrors {
    /// Resolves a branch, tag or commit id to a commit and fetches it. As on GitHub, a tag wins over a branch
    /// of the same name. A full commit id that is already in the mirror is not fetched again.
    ///
    /// # Errors
    /// [`Error::BadRef`], [`Error::NoSuchCommit`] if the repository or the ref is missing or may not be read,
    /// or git's failure, for example because the server is down.
    pub async fn resolve_action(
        &self,
        repository: &ActionRepository,
        git_ref: &str,
    ) -> Result<ResolvedRef, Error> {
        let found = self.look_up_action(repository, git_ref, ["tags", "heads"]).await?;
        let fetched = self.run_operation(|| self.ensure_action_commit(repository, &found.commit)).await;
        let (_, commit) = fetched.map_err(|error| add_context(error, repository, git_ref))?;
        Ok(ResolvedRef { commit, ..found })
    }

    /// Fetches a branch, tag or commit of another repository, and returns the mirror's path with the full ref
    /// and its commit. An empty `git_ref` means the default branch. As in `actions/checkout`, a branch wins
    /// over a tag of the same name. The fetch is shallow unless `with_history` is set.
    ///
    /// # Errors
    /// Fails in the same cases as [`Mirrors::resolve_action`].
    pub async fn fetch_other_repository(
        &self,
        repository: &ActionRepository,
        git_ref: &str,
        with_history: bool,
    ) -> Result<(PathBuf, ResolvedRef), Error> {
        let git_ref = if git_ref.is_empty() { HEAD } else { git_ref };
        let point = self.look_up_action(repository, git_ref, ["heads", "tags"]).await?;
        let add_context = |error| add_context(error, repository, git_ref);
        let fetched = match with_history {
            true => self.ensure_history(repository, &point).await,
            false => self.ensure_action_commit(repository, &point.commit).await,
        };
        let (mirror, commit) = fetched.map_err(add_context)?;
        if !with_history && point.git_ref.starts_with("refs/tags/") {
            self.ensure_tag(repository, &mirror, &point).await.map_err(add_context)?;
        }
        Ok((mirror, ResolvedRef { commit, ..point }))
    }

    /// Fetches the tag itself, not only its commit, so that `git describe` finds it.
    async fn ensure_tag(
        &self,
        repository: &ActionRepository,
        mirror: &Path,
        tag: &ResolvedRef,
    ) -> Result<(), Error> {
        let lock = self.lock(mirror);
        let _guard = lock.lock().await;
        if self.resolve(mirror, &tag.git_ref).await.as_ref() == Some(&tag.commit) {
            return Ok(());
        }
        self.fetch_action(repository, mirror, &tag.git_ref, &tag.git_ref).await
    }

    /// Fetches the full history, and returns the mirror's path and the commit. Uses a separate mirror,
    /// because the regular action mirror is shallow.
    async fn ensure_history(
        &self,
        repository: &ActionRepository,
        point: &ResolvedRef,
    ) -> Result<(PathBuf, String), Error> {
        let mirror = self.action_mirror(repository).with_extension("history");
        let _guard = self.open_action_mirror(&mirror).await?;
        let commit = self
            .fetch(
                &mirror,
                Wanted {
                    url: &repository.url,
                    trust: repository.trust,
                    git_ref: &point.git_ref,
                    commit: &point.commit,
                },
                Instant::now(),
            )
            .await?;
        Ok((mirror, commit.ok_or_else(|| missing(repository, &point.commit))?))
    }

    /// Reads a file at a commit that [`Mirrors::resolve_action`] returned, possibly on another node. Fetches
    /// the commit if needed, and follows symbolic links to other files in the repository. Returns None if the
    /// file is missing. Limits its size like [`Mirrors::read_workflows`].
    ///
    /// # Errors
    /// Fails in the same cases as [`Mirrors::resolve_action`], and with [`Error::BadPath`] if the path leaves
    /// the repository.
    pub async fn read_action_file(
        &self,
        repository: &ActionRepository,
        commit: &str,
        path: &str,
    ) -> Result<Option<Vec<u8>>, Error> {
        let parts = components(path)?;
        self.run_operation(|| async {
            let (mirror, commit) = self.ensure_stored_commit(repository, commit).await?;
            self.read_following_links(&mirror, &commit, parts.clone()).await
        })
        .await
    }

    pub(super) async fn read_following_links(
        &self,
        mirror: &Path,
        commit: &str,
        mut parts: Vec<String>,
    ) -> Result<Option<Vec<u8>>, Error> {
        for _ in 0..=MAX_LINKS {
            if parts.is_empty() {
                break;
            }
            match self.read_entry(mirror, commit, &parts.join("/")).await? {
                Some((mode, target)) if mode == SYMLINK_MODE => match link_target(parts, &target) {
                    Some(next) => parts = next,
                    None => return Ok(None),
                },
                found => return Ok(found.map(|(_, bytes)| bytes)),
            }
        }
        Ok(None)
    }

    /// Writes all files of a commit to the directory `to`, replacing its contents. Fetches the commit if
    /// needed. `owner` is the user and group that get the files, as in [`Checkout`](crate::Checkout).
    ///
    /// The tree is built next to `to` and then renamed, so the parent directory must not be mounted in a
    /// container yet. Symbolic links are kept even if they point outside the tree, so only the job may follow
    /// them.
    ///
    /// # Errors
    /// Fails in the same cases as [`Mirrors::resolve_action`], or if `to` cannot be written.
    pub async fn extract_action(
        &self,
        repository: &ActionRepository,
        commit: &str,
        to: &Path,
        owner: Option<(u32, u32)>,
    ) -> Result<(), Error> {
        self.run_operation(|| self.write_action_files(repository, commit, to, owner)).await
    }

    async fn write_action_files(
        &self,
        repository: &ActionRepository,
        commit: &str,
        to: &Path,
        owner: Option<(u32, u32)>,
    ) -> Result<(), Error> {
        let (mirror, commit) = self.ensure_stored_commit(repository, commit).await?;
        // Ref names cannot contain `~`, so the temporary name cannot clash with another version's directory.
        let mut name = to.file_name().map(OsString::from).unwrap_or_default();
        name.push("~");
        let tree = to.with_file_name(name);
        let to = to.to_owned();
        let new = tree.clone();
        blocking("make the action's directory", move || {
            safe_fs::remove_tree(&new)?;
            fs::create_dir_all(new)
        })
        .await?;
        let wanted = Commit {
            mirror: &mirror,
            origin: &repository.url.redacted(),
            git_ref: "",
            id: &commit,
            depth: 1,
            tags: false,
            sparse: None,
            timeout: self.fetch_timeout,
        };
        staging::build(&wanted, &tree).await?;
        blocking("write the action's files", move || {
            safe_fs::remove_tree(&tree.join(".git"))?;
            if let Some((user, group)) = owner {
                change_owner(&tree, (user, group))?;
                lchown(&tree, Some(user), Some(group))?;
            }
            safe_fs::remove_tree(&to)?;
            fs::rename(tree, to)
        })
        .await
    }

    /// Extracts an action into `path` below `actions`, a directory that a running job can write to. The tree
    /// is first built in `staging`, which no container can see.
    ///
    /// # Errors
    /// Fails in the same cases as [`Mirrors::extract_action`].
    pub async fn add_action(
        &self,
        repository: &ActionRepository,
        commit: &str,
        staging: &Path,
        actions: &Path,
        path: &str,
        owner: Option<(u32, u32)>,
    ) -> Result<(), Error> {
        self.extract_action(repository, commit, staging, owner).await?;
        let tree = staging.to_owned();
        let actions = actions.to_owned();
        let parts = components(path)?;
        blocking("move the action's files", move || {
            move_into_workspace(&tree, &safe_fs::Folder::new(&actions), &parts, owner, None).map(drop)
        })
        .await
    }

    /// Returns the path of a repository's action mirror. Fetches with and without credentials use separate
    /// mirrors.
    pub(super) fn action_mirror(&self, repository: &ActionRepository) -> PathBuf {
        let trust = match repository.trust {
            Trust::Registered => "registered",
            Trust::Others => "others",
        };
        let credentials_tag = match repository.url.credentials() {
            Credentials::Nobody => "",
            Credentials::Basic(..) | Credentials::Key(_) | Credentials::Relayed(_) => "as given",
        };
        let name = Sha256::digest(format!("{trust} {} {credentials_tag}", repository.url.redacted()));
        self.root.join(ACTIONS).join(&hex::encode(name)[..40])
    }

    /// Like [`Mirrors::open`], for a mirror that all repositories share.
    pub(super) async fn open_action_mirror(&self, mirror: &Path) -> Result<OwnedMutexGuard<()>, Error> {
        let all = self.root.join(ACTIONS);
        blocking("make the directory of actions", move || {
            fs::create_dir_all(&all)?;
            // The mirrors may hold private repositories, so no other user may list or read them.
            fs::set_permissions(&all, Permissions::from_mode(0o700))
        })
        .await?;
        self.open(mirror).await
    }

    /// Resolves a branch or tag on the server. For a full commit id, only checks access to the repository.
    async fn look_up_action(
        &self,
        repository: &ActionRepository,
        git_ref: &str,
        kinds: [&str; 2],
    ) -> Result<ResolvedRef, Error> {
        check_ref(git_ref)?;
        let add_context = |error| add_context(error, repository, git_ref);
        Ok(match is_commit_id(git_ref) {
            true => {
                self.check_access(repository, git_ref).await?;
                ResolvedRef { git_ref: String::new(), commit: git_ref.to_owned() }
            }
            false => self.query_ref(repository, git_ref, &kinds).await.map_err(add_context)?,
        })
    }

    /// Validates a previously resolved commit id and checks access to the repository, then calls
    /// [`Mirrors::ensure_action_commit`].
    async fn ensure_stored_commit(
        &self,
        repository: &ActionRepository,
        commit: &str,
    ) -> Result<(PathBuf, String), Error> {
        if !is_commit_id(commit) {
            return Err(Error::BadRef { found: commit.chars().take(80).collect() });
        }
        if let Some(repo) = repository.own {
            let source = Source {
                repo,
                url: repository.url.clone(),
                git_ref: String::new(),
                commit: commit.to_owned(),
            };
            return Ok((self.dir(repo), self.ensure_commit(&source).await?.commit));
        }
        self.check_access(repository, commit).await?;
        self.ensure_action_commit(repository, commit)
            .await
            .map_err(|error| add_context(error, repository, commit))
    }

    /// Fetches a commit unless the mirror already has it. Returns the mirror's path and the commit id. If
    /// `id` is an annotated tag's object id, returns the tagged commit.
    async fn ensure_action_commit(
        &self,
        repository: &ActionRepository,
        id: &str,
    ) -> Result<(PathBuf, String), Error> {
        let mirror = self.action_mirror(repository);
        let _guard = self.open_action_mirror(&mirror).await?;
        if let Some(commit) = self.resolve(&mirror, id).await {
            return Ok((mirror, commit));
        }
        // Keep a ref to the commit, so that later fetches can tell the server which objects are already here.
        let kept = format!("refs/troupe/{id}");
        self.fetch_in_format_of_server(&mirror, || self.fetch_action(repository, &mirror, id, &kept)).await?;
        Box::pin(self.restore_salvaged(&mirror)).await?;
        let commit = self.resolve(&mirror, id).await.ok_or_else(|| missing(repository, id))?;
        Ok((mirror, commit))
    }

    /// Fetches one commit or tag into the ref `to`, without history. If the server refuses that, falls back
    /// to fetching all branches and tags.
    async fn fetch_action(
        &self,
        repository: &ActionRepository,
        mirror: &Path,
        from: &str,
        to: &str,
    ) -> Result<(), Error> {
        remove_stale_locks(mirror).await?;
        let remote = Remote::open(&repository.url, repository.trust, &self.root, mirror).await?;
        let git = Git::new(mirror, self.fetch_timeout).with_remote(&remote);
        let fetch = |how: &[&str], what: &[&str]| {
            let mut args = vec!["fetch", "--quiet", "--no-tags", "--no-recurse-submodules"];
            args.extend(how);
            args.extend(["--end-of-options", &remote.url]);
            args.extend(what);
            args.into_iter().map(str::to_owned).collect::<Vec<String>>()
        };
        let alone = git.run(&fetch(&["--depth=1"], &[&format!("+{from}:{to}")])).await;
        match alone {
            Err(Error::Failed { stderr, .. })
                if !contains_any(&stderr, &[NO_COMMIT_MESSAGE])
                    && !contains_any(&stderr, &NO_REPOSITORY_MESSAGES) =>
            {
                tracing::debug!(stderr, "cannot fetch an action's commit alone");
            }
            done => return done.map(drop),
        }
        let all = ["+refs/heads/*:refs/heads/*", "+refs/tags/*:refs/tags/*"];
        // Git rejects `--unshallow` in a repository that is not shallow.
        let how: &[&str] =
            if mirror.join("shallow").exists() { &["--prune", "--unshallow"] } else { &["--prune"] };
        git.run(&fetch(how, &all)).await.map(drop)
    }
}

async fn blocking(action: &str, work: impl FnOnce() -> io::Result<()> + Send + 'static) -> Result<(), Error> {
    let done = tokio::task::spawn_blocking(work).await.unwrap_or_else(|join| Err(io::Error::other(join)));
    done.map_err(|source| Error::Io { action: action.to_owned(), source })
}

/// Resolves the target of the symbolic link at `from`. Returns None if the target is outside the repository.
fn link_target(from: Vec<String>, target: &[u8]) -> Option<Vec<String>> {
    let mut parts = from;
    parts.pop();
    for part in Path::new(std::str::from_utf8(target).ok()?).components() {
        match part {
            Component::Normal(name) => parts.push(name.to_str()?.to_owned()),
            Component::ParentDir => drop(parts.pop()?),
            Component::CurDir => {}
            Component::RootDir | Component::Prefix(_) => return None,
        }
    }
    Some(parts)
}

pub(super) fn contains_any(stderr: &str, words: &[&str]) -> bool {
    words.iter().any(|words| stderr.contains(words))
}

pub(super) fn missing(repository: &ActionRepository, wanted: &str) -> Error {
    Error::NoSuchCommit { wanted: Some(wanted.to_owned()), url: repository.url.redacted() }
}

/// Adds the repository and ref to an error. Maps a missing repository or commit to `NoSuchCommit`, because
/// retrying cannot help.
pub(super) fn add_context(error: Error, repository: &ActionRepository, git_ref: &str) -> Error {
    let named = |action: String| format!("{action} for {git_ref} of {}", repository.url);
    match error {
        Error::Failed { stderr, .. } if contains_any(&stderr, &[NO_COMMIT_MESSAGE]) => {
            missing(repository, git_ref)
        }
        Error::Failed { stderr, .. } if contains_any(&stderr, &NO_REPOSITORY_MESSAGES) => {
            Error::NoSuchCommit { wanted: None, url: repository.url.redacted() }
        }
        Error::Failed { action, stderr } => Error::Failed { action: named(action), stderr },
        Error::TimedOut { action, seconds } => Error::TimedOut { action: named(action), seconds },
        Error::Io { action, source } => Error::Io { action: named(action), source },
        error => error,
    }
}
