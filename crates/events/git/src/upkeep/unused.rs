//! Removes what nobody uses any more: the mirrors of repositories that are gone, and the submodule mirrors, action
//! mirrors and large files that have lain unused for long.

use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use domain::RepoId;

use crate::layout::{ACTIONS, SUBMODULES};
use crate::{Error, Mirrors, lfs, remote};

/// Mirrors of submodules and actions, and large files, are removed when they have not been used for this
/// long.
const MAX_UNUSED_AGE: Duration = Duration::from_secs(14 * 24 * 3600);

impl Mirrors {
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

        let mut removed_repos = Vec::new();
        while let Some(entry) = entries.next_entry().await? {
            // A repository has up to two directories: its mirror, and one with the mirrors of its submodules.
            let dir = entry.path();
            let file_name = entry.file_name();
            let Some(name) = file_name.to_str() else { continue };
            let holds_submodules = name.ends_with(SUBMODULES);
            let Ok(repo) = name.strip_suffix(SUBMODULES).unwrap_or(name).parse() else { continue };

            let is_repo_used = used(repo);
            if is_repo_used && holds_submodules {
                self.remove_old_mirrors(&dir).await?;
                continue;
            }

            let Ok(_guard) = self.lock(&dir).try_lock_owned() else { continue };
            if is_repo_used {
                run_blocking(move || lfs::remove_old(&dir, MAX_UNUSED_AGE)).await?;
            } else {
                run_blocking(move || safe_fs::remove_tree(&dir)).await?;
                if !holds_submodules {
                    removed_repos.push(repo);
                }
            }
        }

        self.remove_old_mirrors(&self.root.join(ACTIONS)).await?;

        // A key file serves a few git commands in a row, so an older one was left by a killed process.
        let max_key_age = self.fetch_timeout.saturating_mul(4);
        remote::remove_old_key_files(&self.root, max_key_age)?;

        Ok(removed_repos)
    }

    /// Removes the mirrors in `directory` that have been unused for `MAX_UNUSED_AGE`, except those being fetched.
    async fn remove_old_mirrors(&self, directory: &Path) -> io::Result<()> {
        let mut entries = match tokio::fs::read_dir(directory).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };

        while let Some(entry) = entries.next_entry().await? {
            let mirror = entry.path();
            let Ok(_guard) = self.lock(&mirror).try_lock_owned() else { continue };
            run_blocking(move || remove_if_unused(&mirror)).await?;
        }
        Ok(())
    }
}

async fn run_blocking(work: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|join| Err(io::Error::other(join)))
}

/// Blocking.
fn remove_if_unused(mirror: &Path) -> io::Result<()> {
    if is_unused(mirror)? { safe_fs::remove_tree(mirror) } else { Ok(()) }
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
