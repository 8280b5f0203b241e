//! Mirrors of repositories with published actions. The jobs of all repositories share them.
//!
//! An action's mirror has only the commits that were asked for, without their history.

use std::ffi::OsString;
use std::fs;
use std::os::fd::AsFd;
use std::os::unix::fs::lchown;
use std::path::{Component, Path, PathBuf};
use std::time::Instant;

use super::action_repository::{NO_COMMIT_MESSAGE, NO_REPOSITORY_MESSAGES, add_context, missing};
use super::checkout::components;
use super::fetch::Wanted;
use super::git::Git;
use super::placing::{change_owner, clear, open_target};
use super::remote_refs::HEAD;
use super::staging::{self, Commit};
use super::text::contains_any;
use super::upkeep::remove_stale_locks;
use super::{ActionRepository, Error, Mirrors, ResolvedRef, Source, blocking, check_ref, is_commit_id};

/// The mode that git gives to symbolic links.
const SYMLINK_MODE: &str = "120000";
/// Maximum length of a chain of symbolic links when reading a file.
const MAX_LINKS: usize = 8;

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
        let found = self.ask_for_action(repository, git_ref).await?;
        self.fetch_found_action(repository, git_ref, found).await
    }

    /// The first half of [`Mirrors::resolve_action`]: asks the server what a ref names.
    ///
    /// # Errors
    /// Fails in the same cases.
    pub async fn ask_for_action(
        &self,
        repository: &ActionRepository,
        git_ref: &str,
    ) -> Result<ResolvedRef, Error> {
        self.look_up_action(repository, git_ref, ["tags", "heads"]).await
    }

    /// The second half of [`Mirrors::resolve_action`]: fetches what the server has named.
    ///
    /// # Errors
    /// Fails in the same cases.
    pub async fn fetch_found_action(
        &self,
        repository: &ActionRepository,
        git_ref: &str,
        found: ResolvedRef,
    ) -> Result<ResolvedRef, Error> {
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
                change_owner(&tree, owner)?;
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
            let target = open_target(&safe_fs::Folder::new(&actions), &parts, owner)?;
            clear(target.as_fd(), None)?;
            safe_fs::merge_tree(&tree, target.as_fd(), None).map(drop)
        })
        .await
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

        // The cluster's copy goes first, because a server that is down may take minutes to fail.
        if let Err(error) = Box::pin(self.restore_action(repository, &mirror, id)).await {
            tracing::warn!(%error, url = %repository.url, "fetching an action from its server instead");
        }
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
        let remote = self.open_remote(&repository.url, repository.trust, mirror).await?;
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
