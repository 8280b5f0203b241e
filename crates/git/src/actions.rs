//! Mirrors of repositories with published actions. The jobs of all repositories share them.
//!
//! An action's mirror has only the commits that were asked for, without their history.

use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, lchown};
use std::path::{Component, Path, PathBuf};

use sha2::{Digest, Sha256};

use super::checkout::{change_owner, components, move_into_workspace};
use super::clone_url::Credentials;
use super::git::Git;
use super::mirror::{is_commit_id, is_unused, mark_as_used};
use super::remote::Remote;
use super::staging::{self, Commit};
use super::{CloneUrl, Error, Mirrors, ResolvedRef, check_ref};
use egress::Trust;

/// Directory of all these mirrors, beside those of the repositories. It is not a repository's id.
const ACTIONS: &str = "actions";
/// What a server's default branch is called.
const HEAD: &str = "HEAD";
/// The mode that git gives to symbolic links.
const LINK: &str = "120000";
/// How many symbolic links are followed from one file to the next.
const MAX_LINKS: usize = 8;
/// Error texts of git and forges for a missing repository. Forges answer the same for a private one, or ask for a
/// password.
const NO_REPOSITORY_MESSAGES: [&str; 7] = [
    "Repository not found",
    "/' not found",
    "repository not exported",
    "does not appear to be a git repository",
    "could not read Username",
    "Authentication failed",
    // It has moved. Git must not follow the server to another one.
    "returned error: 30",
];
/// The git server's error text for a missing commit.
const NO_COMMIT_MESSAGE: &str = "not our ref";

/// A repository with actions, and whether its server was named by the configuration or by a workflow file.
#[derive(Debug, Clone)]
pub struct ActionRepository {
    pub url: CloneUrl,
    pub trust: Trust,
}

impl Mirrors {
    /// The commit that a branch, tag or commit id names now. As on GitHub, a tag wins over a branch of the
    /// same name. A full commit id that the mirror has needs no network.
    ///
    /// # Errors
    /// [`Error::BadRef`], [`Error::NoSuchCommit`] if the repository or the ref is missing or may not be read,
    /// or git's failure, for example because the server is down.
    pub async fn resolve_action(
        &self,
        repository: &ActionRepository,
        git_ref: &str,
    ) -> Result<String, Error> {
        let found = self.look_up_action(repository, git_ref, ["tags", "heads"]).await?;
        let fetched = self.ensure_action_commit(repository, &found.commit).await;
        Ok(fetched.map_err(|error| add_context(error, repository, git_ref))?.1)
    }

    /// A mirror with the commit that a branch, tag or commit id names now, or that of the default branch for an
    /// empty ref. As in `actions/checkout`, a branch wins over a tag. The ref of the result is its full name.
    /// The mirror has other commits and other refs only `with_history`.
    ///
    /// # Errors
    /// As [`Mirrors::resolve_action`].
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

    /// Fetches a tag as it was created, so that `git describe` finds it.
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

    /// Has a mirror of its own, because the other one is shallow.
    async fn ensure_history(
        &self,
        repository: &ActionRepository,
        point: &ResolvedRef,
    ) -> Result<(PathBuf, String), Error> {
        let mirror = self.action_mirror(repository).with_extension("history");
        let lock = self.lock(&mirror);
        let _guard = lock.lock().await;
        self.open_action(&mirror).await?;
        self.fetch(&mirror, &repository.url, &point.git_ref, &point.commit, repository.trust).await?;
        let commit = self.resolve(&mirror, &point.commit).await;
        Ok((mirror, commit.ok_or_else(|| missing(repository, &point.commit))?))
    }

    /// A file at a commit that [`Mirrors::resolve_action`] has returned, on any node. Fetches the commit if
    /// this mirror does not have it. None if there is no such file or it is larger than a workflow may be.
    /// Follows symbolic links from file to file within the repository.
    ///
    /// # Errors
    /// As [`Mirrors::resolve_action`]. [`Error::BadPath`] for a path that leaves the repository.
    pub async fn read_action_file(
        &self,
        repository: &ActionRepository,
        commit: &str,
        path: &str,
    ) -> Result<Option<Vec<u8>>, Error> {
        let parts = components(path)?;
        let (mirror, commit) = self.ensure_stored_commit(repository, commit).await?;
        self.read_linked(&mirror, &commit, parts).await
    }

    pub(super) async fn read_linked(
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
                Some((mode, target)) if mode == LINK => match link_target(parts, &target) {
                    Some(next) => parts = next,
                    None => return Ok(None),
                },
                found => return Ok(found.map(|(_, bytes)| bytes)),
            }
        }
        Ok(None)
    }

    /// Writes all files of a commit to the directory `to`, and replaces what is there. The directory appears
    /// when it is complete, and a job may then change it. `owner` is as in [`Checkout`](crate::Checkout).
    /// Fetches the commit if needed.
    ///
    /// Git works beside `to` until then, so no container may see the parent directory yet. Symbolic links are
    /// kept as they are, also those that lead out of the directory: only the job may follow them.
    ///
    /// # Errors
    /// As [`Mirrors::resolve_action`], or `to` cannot be written.
    pub async fn extract_action(
        &self,
        repository: &ActionRepository,
        commit: &str,
        to: &Path,
        owner: Option<(u32, u32)>,
    ) -> Result<(), Error> {
        let (mirror, commit) = self.ensure_stored_commit(repository, commit).await?;
        // No ref has a `~`, so this is not the directory of another version.
        let mut name = to.file_name().map(OsString::from).unwrap_or_default();
        name.push("~");
        let (tree, to) = (to.with_file_name(name), to.to_owned());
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

    /// As [`Mirrors::extract_action`], into `path` below a directory that a job already controls. Git works in
    /// `staging`, which no container sees.
    ///
    /// # Errors
    /// As [`Mirrors::extract_action`].
    pub async fn add_action(
        &self,
        repository: &ActionRepository,
        commit: &str,
        staging: &Path,
        actions: &Path,
        path: &str,
    ) -> Result<(), Error> {
        self.extract_action(repository, commit, staging, None).await?;
        let (tree, actions, parts) = (staging.to_owned(), actions.to_owned(), components(path)?);
        blocking("move the action's files", move || move_into_workspace(&tree, &actions, &parts, None, None))
            .await
    }

    /// Removes mirrors of actions that have not been used for a long time, except those being fetched.
    pub(super) async fn forget_actions(&self) -> io::Result<()> {
        let mut mirrors = match tokio::fs::read_dir(self.root.join(ACTIONS)).await {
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

    /// Where the mirror of a repository is. What was fetched with credentials is kept apart.
    fn action_mirror(&self, repository: &ActionRepository) -> PathBuf {
        let trust = match repository.trust {
            Trust::Registered => "registered",
            Trust::Others => "others",
        };
        let credentials_tag = match repository.url.credentials() {
            Credentials::Nobody => "",
            Credentials::Basic(..) | Credentials::Key(_) => "as given",
        };
        let name = Sha256::digest(format!("{trust} {} {credentials_tag}", repository.url.redacted()));
        self.root.join(ACTIONS).join(&hex::encode(name)[..40])
    }

    /// Creates the repository's mirror if there is none, and marks it as used. The caller has the lock.
    async fn open_action(&self, mirror: &Path) -> Result<(), Error> {
        let all = self.root.join(ACTIONS);
        blocking("make the directory of actions", move || {
            fs::create_dir_all(&all)?;
            // The mirrors' names depend on passwords, so nobody else may list them.
            fs::set_permissions(&all, Permissions::from_mode(0o700))
        })
        .await?;
        self.init(mirror).await?;
        mark_as_used(mirror)
    }

    /// A mirror that was fetched with credentials may have what these ones may not read, so the server must be
    /// asked.
    pub(super) async fn check_access(
        &self,
        repository: &ActionRepository,
        wanted: &str,
    ) -> Result<(), Error> {
        if *repository.url.credentials() == Credentials::Nobody {
            return Ok(());
        }
        self.query_ref(repository, HEAD, &[])
            .await
            .map(drop)
            .map_err(|error| add_context(error, repository, wanted))
    }

    /// Asks the server for the commit of a ref, and for its full name. A short name is of the first of `kinds` that has it.
    async fn query_ref(
        &self,
        repository: &ActionRepository,
        git_ref: &str,
        kinds: &[&str],
    ) -> Result<ResolvedRef, Error> {
        let mirror = self.action_mirror(repository);
        {
            let lock = self.lock(&mirror);
            let _guard = lock.lock().await;
            self.open_action(&mirror).await?;
        }
        // Without the options, servers list all refs, and forges have some for each pull request.
        let (options, names): (&[&str], _) = match git_ref.starts_with("refs/") || git_ref == HEAD {
            true => (&["--symref"], vec![git_ref.to_owned()]),
            false => {
                (&["--tags", "--heads"], kinds.iter().map(|kind| format!("refs/{kind}/{git_ref}")).collect())
            }
        };
        // The server shows the commit of an annotated tag under the tag's name with `^{}`.
        let names: Vec<_> = names.into_iter().flat_map(|name| [format!("{name}^{{}}"), name]).collect();
        let remote = Remote::open(&repository.url, repository.trust, &self.root, &mirror).await?;
        let mut args = vec!["ls-remote"];
        args.extend(options);
        args.extend(["--end-of-options", &remote.url]);
        args.extend(names.iter().map(String::as_str));
        let output = Git::new(&mirror, self.fetch_timeout).with_remote(&remote).run(&args).await?;
        let output = String::from_utf8_lossy(&output);
        // The server also lists longer names that end like this one.
        let refs: Vec<_> = output.lines().filter_map(|line| line.split_once('\t')).collect();
        // `HEAD` is listed twice: with the branch that it stands for, and with its commit.
        let branch = refs.iter().find_map(|(id, _)| id.strip_prefix("ref: "));
        let is_of = |name: &String, (id, found): &(&str, &str)| found == name && is_commit_id(id);
        let found = names.iter().find_map(|name| refs.iter().find(|one| is_of(name, one)));
        let (id, name) = found.ok_or_else(|| missing(repository, git_ref))?;
        let name = branch.unwrap_or(name);
        let git_ref = name.strip_suffix("^{}").unwrap_or(name).to_owned();
        Ok(ResolvedRef { git_ref, commit: (*id).to_owned() })
    }

    /// Asks the server what a branch, tag or commit id names.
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

    /// Like [`Mirrors::ensure_action_commit`], for a commit that a caller has stored.
    async fn ensure_stored_commit(
        &self,
        repository: &ActionRepository,
        commit: &str,
    ) -> Result<(PathBuf, String), Error> {
        if !is_commit_id(commit) {
            return Err(Error::BadRef { found: commit.chars().take(80).collect() });
        }
        self.check_access(repository, commit).await?;
        self.ensure_action_commit(repository, commit)
            .await
            .map_err(|error| add_context(error, repository, commit))
    }

    /// Makes sure that the mirror has the commit. Returns the mirror and the commit. An annotated tag's own
    /// id also leads to its commit.
    async fn ensure_action_commit(
        &self,
        repository: &ActionRepository,
        id: &str,
    ) -> Result<(PathBuf, String), Error> {
        let mirror = self.action_mirror(repository);
        let lock = self.lock(&mirror);
        let _guard = lock.lock().await;
        self.open_action(&mirror).await?;
        if let Some(commit) = self.resolve(&mirror, id).await {
            return Ok((mirror, commit));
        }
        // The ref tells the server at the next fetch which files are already here.
        self.fetch_action(repository, &mirror, id, &format!("refs/troupe/{id}")).await?;
        let commit = self.resolve(&mirror, id).await.ok_or_else(|| missing(repository, id))?;
        Ok((mirror, commit))
    }

    /// Fetches one commit or tag into the ref `to`, without its history. If the server gives only branches and tags, fetches all of
    /// them.
    async fn fetch_action(
        &self,
        repository: &ActionRepository,
        mirror: &Path,
        from: &str,
        to: &str,
    ) -> Result<(), Error> {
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
        // Git refuses this option in a mirror that has all history.
        let how: &[&str] =
            if mirror.join("shallow").exists() { &["--prune", "--unshallow"] } else { &["--prune"] };
        git.run(&fetch(how, &all)).await.map(drop)
    }
}

async fn blocking(action: &str, work: impl FnOnce() -> io::Result<()> + Send + 'static) -> Result<(), Error> {
    let done = tokio::task::spawn_blocking(work).await.unwrap_or_else(|join| Err(io::Error::other(join)));
    done.map_err(|source| Error::Io { action: action.to_owned(), source })
}

/// The path that a symbolic link at `from` leads to. None if that is outside of the repository.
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

fn contains_any(stderr: &str, words: &[&str]) -> bool {
    words.iter().any(|words| stderr.contains(words))
}

fn missing(repository: &ActionRepository, wanted: &str) -> Error {
    Error::NoSuchCommit { wanted: wanted.to_owned(), url: repository.url.redacted() }
}

/// Adds the repository and ref to an error, and recognises a missing one, for which trying again is no use.
fn add_context(error: Error, repository: &ActionRepository, git_ref: &str) -> Error {
    let named = |action: String| format!("{action} for {git_ref} of {}", repository.url);
    match error {
        Error::Failed { stderr, .. } if contains_any(&stderr, &[NO_COMMIT_MESSAGE]) => {
            missing(repository, git_ref)
        }
        Error::Failed { stderr, .. } if contains_any(&stderr, &NO_REPOSITORY_MESSAGES) => {
            missing(repository, "a repository that may be read (it may have another name, or be private)")
        }
        Error::Failed { action, stderr } => Error::Failed { action: named(action), stderr },
        Error::TimedOut { action, seconds } => Error::TimedOut { action: named(action), seconds },
        Error::Io { action, source } => Error::Io { action: named(action), source },
        error => error,
    }
}
