//! Checks out a commit into a workspace, as `actions/checkout` does.
//!
//! The job may already control the workspace, so git never runs there. The tree is made in a staging
//! directory that no container sees, with objects copied from the mirror. It is then moved into the workspace
//! without following symbolic links.

use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use safe_fs::{Folder, Passage};
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::earlier_repository::EarlierRepository;
use super::lfs::{self, LargeFiles};
use super::placing::{self, Earlier, Remains};
use super::staging::{self, Commit, Sparse};
use super::submodule_checkout::Submodules;
use super::{Error, Spare, overlay, spare_packs};

#[derive(Debug, Clone)]
pub struct Checkout {
    /// A mirror that has the commit.
    pub mirror: PathBuf,
    /// URL of `origin`, without credentials.
    pub origin: String,
    /// Text to append to the checkout's `.git/config`.
    pub config: String,
    /// A scratch directory that no container can see. The checkout empties it first. The caller deletes it.
    pub staging: PathBuf,
    pub workspace: Folder,
    /// Leads into the workspace, if that is in a container.
    pub passage: Option<Arc<Passage>>,
    /// The destination, relative to the workspace. Empty means the workspace itself. Existing content is
    /// replaced, except for a repository with the same origin.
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
    /// If set, Git LFS files are downloaded, also for the submodules on the same server.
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

#[derive(Debug, Default)]
pub struct CheckoutReport {
    /// For the job's log.
    pub lines: Vec<String>,
    /// None if the tree has other files than a plain checkout of its commit.
    pub remains: Option<Remains>,
}

/// Checks out the commit.
///
/// # Errors
/// [`Error::BadPath`] for a path that leaves the workspace or goes through a symbolic link,
/// [`Error::BadRef`], or git's failure.
pub async fn checkout(wanted: Checkout) -> Result<CheckoutReport, Error> {
    let parts = components(&wanted.path)?;
    let wanted = Arc::new(wanted);
    let tree = wanted.staging.join("tree");
    blocking("make the staging directory", &wanted, |wanted, tree| {
        safe_fs::remove_tree(&wanted.staging)?;
        fs::create_dir_all(tree)
    })
    .await?;

    let mut report = CheckoutReport::default();
    let is_from_spare = wanted.build_tree(&tree, &mut report).await?;
    // The one works only in `.git`, and the other only outside it.
    let settled = blocking("set the times of the files", &wanted, move |wanted, tree| {
        placing::settle(wanted, tree, is_from_spare)
    });
    let (settled, finished) = tokio::join!(settled, wanted.finish_repository(&tree));
    let repository = finished?;
    let settled = settled?;

    let tracked = match &wanted.over {
        Some(commit) => Some(overlay::tracked_paths(&wanted.mirror, commit, wanted.timeout).await?),
        None => None,
    };
    let placed = blocking("move the tree into the workspace", &wanted, move |wanted, tree| {
        placing::place(wanted, tree, settled, &parts, Earlier { repository, tracked })
    });
    let remains = placed.await.map_err(|error| match error {
        Error::Io { source, .. } if safe_fs::is_link_or_file(&source) => {
            Error::BadPath { found: wanted.path.clone() }
        }
        error => error,
    })?;

    let is_plain = wanted.sparse.is_none() && wanted.submodules.is_none() && wanted.large_files.is_none();
    Ok(CheckoutReport { remains: is_plain.then_some(remains), ..report })
}

/// Runs `work` with the checkout and its tree. The checkout's token `writing` lasts until the work has ended.
async fn blocking<T: Send + 'static>(
    action: &str,
    wanted: &Arc<Checkout>,
    work: impl FnOnce(&Checkout, &Path) -> io::Result<T> + Send + 'static,
) -> Result<T, Error> {
    let wanted = Arc::clone(wanted);
    let done = tokio::task::spawn_blocking(move || work(&wanted, &wanted.staging.join("tree"))).await;
    let done = done.unwrap_or_else(|join| Err(io::Error::other(join)));
    done.map_err(|source| Error::Io { action: action.to_owned(), source })
}

impl Checkout {
    fn has_only_its_commit(&self) -> bool {
        self.depth == 1 && !self.tags && !self.git_ref.starts_with("refs/tags/")
    }

    /// Writes all files in the staging directory. Returns whether most are those of the spare.
    async fn build_tree(&self, tree: &Path, report: &mut CheckoutReport) -> Result<bool, Error> {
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

        let is_from_spare = match &self.spare {
            Some(spare) => spare.turn_into(&commit, tree, self.has_only_its_commit()).await?,
            None => false,
        };
        if !is_from_spare {
            staging::build(&commit, tree).await?;
        }

        if let Some(submodules) = &self.submodules {
            submodules.fill(tree, &commit, self.large_files.is_some(), report).await?;
        }
        if let Some(from) = &self.large_files {
            report.lines.push(lfs::fill(tree, &self.mirror, &self.commit, from, self.timeout).await?);
        }
        Ok(is_from_spare)
    }

    /// Makes the repository independent of the mirror, and configures it for the job. Returns the repository that it will
    /// be laid over.
    async fn finish_repository(&self, tree: &Path) -> Result<Option<EarlierRepository>, Error> {
        if self.has_only_its_commit() {
            spare_packs::copy_commit(tree, &self.commit, self.timeout).await?;
        } else {
            staging::copy_objects(tree, self.timeout).await?;
        }

        let mut earlier = EarlierRepository::find(self).await?;
        if let Some(earlier) = &mut earlier {
            earlier.add_history(self, tree).await?;
        }

        if !self.config.is_empty() {
            staging::append_config(tree, &self.config).await?;
        }
        if let Some(earlier) = &earlier {
            earlier.add_settings(self, tree).await?;
        }
        Ok(earlier)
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
}
