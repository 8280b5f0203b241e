//! Checks out a commit into a workspace, as `actions/checkout` does.
//!
//! The job may already control the workspace, so git never runs there. The tree is made in a staging
//! directory that no container sees, with objects copied from the mirror. It is then moved into the workspace
//! without following symbolic links.

use std::ffi::CString;
use std::fs;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use rustix::fs::{AtFlags, Gid, Mode, OFlags, Uid, chownat, fchown, openat};
use safe_fs::Folder;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::index::Index;
use super::lfs::{self, LargeFiles};
use super::object_format::ObjectFormat;
use super::staging::{self, Commit, Sparse};
use super::submodule_checkout::Submodules;
use super::{Error, Spare, overlay};

#[derive(Debug, Clone)]
pub struct Checkout {
    /// A mirror that has the commit.
    pub mirror: PathBuf,
    /// The path at which the job sees the mirror's objects. If set, git finds these besides the checkout's own.
    pub objects_seen_at: Option<String>,
    /// URL of `origin`, without credentials.
    pub origin: String,
    /// Text to append to the checkout's `.git/config`.
    pub config: String,
    /// A scratch directory that no container can see. The checkout deletes and
    /// recreates it.
    pub staging: PathBuf,
    pub workspace: Folder,
    /// The destination, relative to the workspace. Empty means the workspace itself. Existing content is
    /// replaced.
    pub path: String,
    /// The commit that an earlier checkout left at `path`. It must be in the mirror. If set, only that
    /// commit's files are replaced and untracked files are kept.
    pub over: Option<String>,
    /// The full ref to check out. For a branch, a local branch of that name is created. May be empty.
    pub git_ref: String,
    pub commit: String,
    /// How many commits of history to include. 0 means the full history with all branches and tags.
    pub depth: u32,
    /// Whether to include all tags. Otherwise only the pushed tag is included, if a tag was pushed.
    pub tags: bool,
    /// If set, only the matching files are checked out.
    pub sparse: Option<Sparse>,
    pub submodules: Option<Submodules>,
    /// If set, Git LFS files are downloaded for the repository, but not for its submodules.
    pub large_files: Option<LargeFiles>,
    /// If set, the tree is made from this spare, which must be of the same mirror.
    pub spare: Option<Spare>,
    /// The user and group ids that should own the files, normally those of the container's processes. If
    /// None, the node's own user owns them.
    pub owner: Option<(u32, u32)>,
    /// Timeout for each git command.
    pub timeout: Duration,
    /// A token that is held until writes to the workspace have ended, so that the caller can wait for them
    /// even after dropping the checkout's future.
    pub writing: Option<TaskTrackerToken>,
}

/// Checks out the commit. Returns lines for the job's log.
///
/// # Errors
/// [`Error::BadPath`] for a path that leaves the workspace or goes through a symbolic link,
/// [`Error::BadRef`], or git's failure.
pub async fn checkout(wanted: Checkout) -> Result<Vec<String>, Error> {
    let parts = components(&wanted.path)?;
    let io = |action: &str| {
        let action = action.to_owned();
        move |source| Error::Io { action, source }
    };
    let tree = wanted.staging.join("tree");
    let staging = wanted.staging.clone();
    let inner = tree.clone();
    let made = tokio::task::spawn_blocking(move || {
        safe_fs::remove_tree(&staging)?;
        fs::create_dir_all(inner)
    });
    made.await
        .unwrap_or_else(|join| Err(io::Error::other(join)))
        .map_err(io("make the staging directory"))?;
    let output = wanted.build_tree(&tree).await?;
    let earlier = match &wanted.over {
        Some(commit) => Some(overlay::tracked_paths(&wanted.mirror, commit, wanted.timeout).await?),
        None => None,
    };
    let workspace = wanted.workspace.clone();
    let staging = wanted.staging.clone();
    let owner = wanted.owner;
    let format = ObjectFormat::from_id(&wanted.commit);
    let writing = wanted.writing.clone();
    let moved = tokio::task::spawn_blocking(move || {
        let _writing = writing;
        if let Some(owner) = owner {
            change_owner(&tree, owner)?;
        }
        let indexes = Index::open_all(&tree, format)?;
        let target = move_into_workspace(&tree, &workspace, &parts, owner, earlier.as_deref())?;
        indexes.into_iter().try_for_each(|index| index.record_move(target.as_fd()))?;
        safe_fs::remove_tree(&staging)
    });
    match moved.await {
        Ok(Ok(())) => Ok(output),
        Ok(Err(source)) if is_symlink_error(&source) => Err(Error::BadPath { found: wanted.path }),
        Ok(Err(source)) => Err(Error::Io { action: "move the tree into the workspace".to_owned(), source }),
        Err(join) => Err(Error::Io { action: "move the tree".to_owned(), source: io::Error::other(join) }),
    }
}

impl Checkout {
    /// Builds the complete tree in the staging directory.
    async fn build_tree(&self, tree: &Path) -> Result<Vec<String>, Error> {
        let commit = Commit {
            mirror: &self.mirror,
            origin: &self.origin,
            git_ref: &self.git_ref,
            id: &self.commit,
            depth: self.depth,
            tags: self.tags,
            sparse: self.sparse.as_ref(),
            timeout: self.timeout,
        };
        let is_built = match &self.spare {
            Some(spare) => spare.turn_into(&commit, tree).await?,
            None => false,
        };
        if !is_built {
            staging::build(&commit, tree).await?;
        }
        let mut output = Vec::new();
        if let Some(submodules) = &self.submodules {
            submodules.fill(tree, &commit, &mut output).await?;
        }
        if let Some(from) = &self.large_files {
            output.push(lfs::fill(tree, &self.mirror, &self.commit, from, self.timeout).await?);
        }
        staging::copy_objects(tree, self.timeout).await?;
        if let Some(objects) = &self.objects_seen_at {
            staging::borrow_objects(tree, objects).await?;
        }
        if !self.config.is_empty() {
            let config = tree.join(".git/config");
            let added =
                tokio::fs::read(&config).await.map(|known| [&known[..], self.config.as_bytes()].concat());
            let io = |source| Error::Io { action: "configure the checkout".to_owned(), source };
            tokio::fs::write(&config, added.map_err(io)?).await.map_err(io)?;
        }
        Ok(output)
    }
}

/// Splits a relative path into its components. Rejects absolute paths and `..`.
pub(super) fn components(path: &str) -> Result<Vec<String>, Error> {
    let bad = || Error::BadPath { found: path.chars().take(80).collect() };
    if path.len() > 1024 || path.contains('\0') {
        return Err(bad());
    }
    Path::new(path)
        .components()
        .filter(|part| !matches!(part, Component::CurDir))
        .map(|part| match part {
            Component::Normal(name) => Ok(name.to_string_lossy().into_owned()),
            _ => Err(bad()),
        })
        .collect()
}

fn is_symlink_error(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(code) if code == rustix::io::Errno::LOOP.raw_os_error()
        || code == rustix::io::Errno::NOTDIR.raw_os_error())
}

/// Changes the owner of everything in `directory`, without following symbolic links. No container sees the
/// directory yet, but its content and depth come from the repository and are not trusted.
pub(super) fn change_owner(directory: &Path, (user, group): (u32, u32)) -> io::Result<()> {
    let user = Some(Uid::from_raw(user));
    let group = Some(Gid::from_raw(group));
    let root = safe_fs::open_root(directory)?;
    let given = safe_fs::walk(root.as_fd(), |entry| {
        chownat(entry.directory, entry.name, user, group, AtFlags::SYMLINK_NOFOLLOW)
            .map_err(|source| safe_fs::Error::Io { path: entry.path.to_owned(), source: source.into() })?;
        Ok(true)
    });
    given.map_err(|error: safe_fs::Error| match error {
        safe_fs::Error::Io { source, .. } => source,
        error => io::Error::other(error),
    })
}

/// Moves the contents of `tree` to `workspace/parts`. Replaces everything there, or only the `earlier` files
/// if they are given. Also gives the directories on that path to `owner`, because git refuses to work in
/// another user's directory. Returns the destination.
pub(super) fn move_into_workspace(
    tree: &Path,
    workspace: &Folder,
    parts: &[String],
    owner: Option<(u32, u32)>,
    earlier: Option<&[PathBuf]>,
) -> io::Result<OwnedFd> {
    let change_owner = |directory: &OwnedFd| match owner {
        Some((user, group)) => fchown(directory, Some(Uid::from_raw(user)), Some(Gid::from_raw(group))),
        None => Ok(()),
    };
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut target = workspace.open()?;
    for part in parts {
        match rustix::fs::mkdirat(&target, part.as_str(), Mode::from(0o755)) {
            Ok(()) | Err(rustix::io::Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
        target = openat(&target, part.as_str(), flags, Mode::empty())?;
        change_owner(&target)?;
    }
    change_owner(&target)?;
    if let Some(earlier) = earlier {
        return overlay::overlay_tree(tree, target.as_fd(), earlier).map(|()| target);
    }
    // Use the open descriptor, so that a directory that is swapped for a symbolic link is not followed.
    let target_path = PathBuf::from(format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&target)));
    for entry in fs::read_dir(&target_path)? {
        safe_fs::remove_at(target.as_fd(), &CString::new(entry?.file_name().into_vec())?)?;
    }
    safe_fs::merge_tree(tree, target.as_fd())?;
    Ok(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_out_of_the_workspace_is_refused() {
        for bad in ["../x", "a/../../x", "/etc", "a\0b"] {
            assert!(matches!(components(bad), Err(Error::BadPath { .. })), "{bad:?}");
        }
        assert_eq!(components("./a/b").ok(), Some(vec!["a".to_owned(), "b".to_owned()]));
    }

    #[test]
    fn chown_changes_links_and_not_their_targets() -> io::Result<()> {
        use std::os::unix::fs::MetadataExt;
        assert!(rustix::process::geteuid().is_root(), "this test needs root to change the owner of files");
        let dir = tempfile::tempdir()?;
        let tree = dir.path().join("tree");
        let outside = dir.path().join("outside");
        let deep = tree.join("d/".repeat(100));
        fs::create_dir_all(&deep)?;
        fs::write(deep.join("file"), "")?;
        fs::write(&outside, "")?;
        std::os::unix::fs::symlink(&outside, tree.join("link"))?;
        change_owner(&tree, (12345, 54321))?;
        for given in [tree.join("d"), deep.join("file"), tree.join("link")] {
            let found = fs::symlink_metadata(&given)?;
            assert_eq!((found.uid(), found.gid()), (12345, 54321), "{}", given.display());
        }
        assert_eq!(fs::metadata(&outside)?.uid(), 0);
        Ok(())
    }

    #[test]
    fn a_symbolic_link_in_the_workspace_is_not_followed() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let tree = dir.path().join("tree");
        let workspace = dir.path().join("workspace");
        let outside = dir.path().join("outside");
        for d in [&tree, &workspace, &outside] {
            fs::create_dir(d)?;
        }
        fs::write(tree.join("file"), "new")?;
        fs::write(outside.join("kept"), "old")?;
        std::os::unix::fs::symlink(&outside, workspace.join("sub"))?;
        let refused = move_into_workspace(&tree, &Folder::new(&workspace), &["sub".to_owned()], None, None)
            .unwrap_err();
        assert!(is_symlink_error(&refused), "{refused}");
        assert_eq!(fs::read_to_string(outside.join("kept"))?, "old");
        // A symbolic link in the replaced directory is deleted, not followed.
        move_into_workspace(&tree, &Folder::new(&workspace), &[], None, None)?;
        assert_eq!(fs::read_to_string(workspace.join("file"))?, "new");
        assert!(!workspace.join("sub").exists() && outside.join("kept").exists());
        Ok(())
    }
}
