//! Makes a mirror fit for use: creates it, clears what a killed git has left, and makes it again if it is damaged.

use std::path::{Path, PathBuf};
use std::time::Instant;
use std::{fs, io};

use tokio::sync::OwnedMutexGuard;

use super::damage::{SUSPECT_MARKER, is_initialized, is_suspect};
use super::files::{self, PACKS, in_thread};
use super::unused::mark_as_used;
use crate::git::Git;
use crate::{Error, Mirrors};

type WriteGuard = OwnedMutexGuard<()>;

impl Mirrors {
    /// Locks a mirror for a fetch, and marks it as used. It is empty if it was missing or damaged.
    pub(crate) async fn open(&self, mirror: &Path) -> Result<WriteGuard, Error> {
        self.note_use(mirror);
        let guard = self.lock(mirror).lock_owned().await;
        let guard = Box::pin(self.repair(mirror, guard)).await?;
        mark_as_used(mirror)?;
        Ok(guard)
    }

    pub(super) async fn repair(&self, mirror: &Path, guard: WriteGuard) -> Result<WriteGuard, Error> {
        let was_suspect = is_suspect(mirror);
        if is_initialized(mirror) && !was_suspect {
            return Ok(guard);
        }
        let _packing = self.packing_lock(mirror).lock_owned().await;
        let is_sound = is_initialized(mirror) && self.passes_check(mirror).await?;
        let guard = if is_sound { guard } else { self.create_anew(mirror, guard).await? };
        if was_suspect {
            // A reader that fails meanwhile must find either the marker or this time.
            self.usage.lock().mirror(mirror).checked_at = Some(Instant::now());
            in_thread("remove", &mirror.join(SUSPECT_MARKER), safe_fs::remove_tree).await?;
        }
        Ok(guard)
    }

    /// Reads every object and ref. It does not ask the server, so an outage cannot count as damage.
    async fn passes_check(&self, mirror: &Path) -> Result<bool, Error> {
        let git = Git::new(mirror, self.fetch_timeout);
        let mut check = git.succeeds(&["fsck", "--no-dangling", "--no-progress"]).await;
        if matches!(check, Err(Error::TimedOut { .. })) {
            // A large mirror on a busy node need not be damaged.
            check = git.succeeds(&["fsck", "--connectivity-only", "--no-dangling", "--no-progress"]).await;
        }
        match check {
            // Such a check would hold up every later use in the same way.
            Err(Error::TooMuchOutput { .. } | Error::TimedOut { .. }) => Ok(false),
            check => check,
        }
    }

    async fn create_anew(&self, mirror: &Path, guard: WriteGuard) -> Result<WriteGuard, Error> {
        self.forget_fetches(mirror);
        // The thread has the guard, because it goes on when a cancel drops this future.
        let emptied = in_thread("make the mirror's directory", mirror, move |mirror| {
            fs::create_dir_all(mirror)?;
            let packs = files::packs_in(&mirror.join(PACKS))?;
            if is_suspect(mirror) || !packs.is_empty() {
                tracing::warn!(mirror = %mirror.display(), "making a damaged mirror again");
            }
            safe_fs::remove_tree(&mirror.join("HEAD"))?;
            packs.iter().try_for_each(|pack| files::salvage(mirror, pack))?;
            files::remove_repository(mirror).map(|()| guard)
        });
        let guard = emptied.await?;
        Git::new(mirror, self.fetch_timeout).run(&["init", "--quiet", "--bare", "."]).await?;
        Ok(guard)
    }
}

/// Removes git's lock files. The caller must hold the mirror's lock, so they are all from a git that was killed.
pub(crate) async fn remove_stale_locks(mirror: &Path) -> Result<(), Error> {
    for path in in_thread("look for lock files in", mirror, find_locks).await? {
        tracing::info!(path = %path.display(), "removing a lock file that a killed git has left");
        in_thread("remove", &path, safe_fs::remove_tree).await?;
    }
    Ok(())
}

/// Blocking.
fn find_locks(mirror: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = files::entries(mirror)?;
    // Git also refuses to replace `packed-refs.new`.
    found.retain(|path| files::name(path).ends_with(".lock") || files::name(path) == "packed-refs.new");
    let mut directories = vec![mirror.join("refs")];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_name().as_encoded_bytes().ends_with(b".lock") {
                found.push(entry.path());
            } else if entry.file_type()?.is_dir() {
                directories.push(entry.path());
            }
        }
    }
    Ok(found)
}
