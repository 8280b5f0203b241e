//! Creates the temporary directory of a local run, and cleans up after local runs that were killed.
//!
//! A run holds a file lock on its directory, so an unlocked directory is abandoned.

use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::leftovers::Leftovers;
use crate::cli::interrupts::Interrupts;
use crate::cli::output;
use crate::config::Executor;

const RUN_DIR_PREFIX: &str = "troupe-run-";
/// The node's data directory, relative to the run's directory.
pub const DATA_DIR: &str = "data";

/// Creates and locks the run's directory. Only this user can read it, because it holds keys and sources. Keep
/// the returned file open for the whole run: dropping it releases the lock.
pub fn create_run_dir(temporary: &Path) -> io::Result<(TempDir, File)> {
    let own = Permissions::from_mode(0o700);
    let dir = tempfile::Builder::new().prefix(RUN_DIR_PREFIX).permissions(own).tempdir_in(temporary)?;
    let lock = File::open(dir.path())?;
    // This cannot block: other processes lock a run directory only once it contains a node's data.
    lock.lock()?;
    Ok((dir, lock))
}

/// Removes the containers and directories left by this user's killed runs, and prints each result.
pub async fn remove(executor: &Executor, temporary: &Path, interrupts: &Interrupts) {
    // Skip the cleanup without a Docker engine. The containers could not be removed, and deleting the
    // directory would lose the node id that identifies them.
    if *executor == Executor::Fake {
        return;
    }
    for (dir, _lock) in find_abandoned(temporary) {
        let path = dir.display().to_string();
        let removed = match Leftovers::from_dir(dir, executor) {
            Ok(leftovers) => leftovers.remove(interrupts).await.map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        match removed {
            Ok(()) => output::notice(&format!("removed what a killed run had left, including {path}")),
            Err(why) => output::notice(&format!("cannot remove {path}, which a killed run left: {why}")),
        }
    }
}

/// Finds and locks this user's abandoned run directories.
pub fn find_abandoned(temporary: &Path) -> Vec<(PathBuf, File)> {
    let user = rustix::process::geteuid().as_raw();
    let Ok(entries) = std::fs::read_dir(temporary) else { return Vec::new() };
    let run_dirs = entries.flatten().filter(|entry| {
        let named = entry.file_name().to_string_lossy().starts_with(RUN_DIR_PREFIX);
        // `DirEntry::metadata` does not follow symbolic links, so a link to a directory is skipped.
        named && entry.metadata().is_ok_and(|seen| seen.is_dir() && seen.uid() == user)
    });
    let dead = run_dirs.map(|entry| entry.path()).filter_map(|dir| {
        // Require a node's lock file, because an unrelated directory could have the same prefix.
        let lock = dir.join(DATA_DIR).join("lock").is_file().then(|| File::open(&dir).ok())??;
        lock.try_lock().ok()?;
        Some((dir, lock))
    });
    dead.collect()
}
