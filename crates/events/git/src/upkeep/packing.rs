//! Joins a mirror's packs. Each fetch leaves one, with a whole copy of every file that has changed.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::size::MIB;

use super::files::{self, PACKS, in_thread};
use super::{StoredMirror, UpkeepError, damage, remove_stale_locks};
use crate::git::Git;
use crate::{Error, Mirrors};

/// The default of git's `gc.autoPackLimit`.
const MAX_PACKS: usize = 50;
const MAX_LOOSE_OBJECTS: usize = 1000;
/// Less than this is not worth a process.
const MIN_UNPACKED_BYTES: u64 = MIB;
const TIMEOUT: Duration = Duration::from_secs(3600);
/// Merges write without the mirror's lock, so only age shows that their temporary files are abandoned.
const MAX_TEMPORARY_AGE: Duration = Duration::from_secs(24 * 3600);
/// No object is dropped, because reruns need commits that no ref has any more. That also makes it safe to fetch and read
/// meanwhile. The limits leave the machine to the jobs.
const REPACK: [&str; 9] = [
    "repack",
    "-a",
    "-d",
    "-n",
    "--keep-unreachable",
    "--no-write-bitmap-index",
    "--threads=1",
    "--window-memory=128m",
    "--quiet",
];

#[derive(Debug, Default)]
struct ObjectCounts {
    packs: usize,
    loose: usize,
    bytes: u64,
    largest_pack_bytes: u64,
}

impl ObjectCounts {
    /// Packing writes the whole mirror, so it waits until the mirror has grown by half.
    fn needs_packing(&self) -> bool {
        let unpacked = self.bytes - self.largest_pack_bytes;
        self.packs >= MAX_PACKS
            || self.loose >= MAX_LOOSE_OBJECTS
            || unpacked >= MIN_UNPACKED_BYTES.max(self.largest_pack_bytes / 2)
    }
}

impl Mirrors {
    /// Removes a mirror's temporary files, and packs it if that is due and needs at most `free_bytes`. Skips a mirror
    /// that is being fetched.
    pub async fn pack(&self, mirror: &StoredMirror, free_bytes: u64) -> Result<(), UpkeepError> {
        let mut packed = self.pack_if_due(&mirror.path, free_bytes).await;
        if packed.is_err() && damage::is_suspect(&mirror.path) {
            // The second try begins with a repair.
            packed = self.pack_if_due(&mirror.path, free_bytes).await;
        }
        packed.map_err(|source| UpkeepError::Pack { mirror: mirror.path.clone(), source })
    }

    async fn pack_if_due(&self, mirror: &Path, free_bytes: u64) -> Result<(), Error> {
        let Ok(guard) = self.lock(mirror).try_lock_owned() else { return Ok(()) };
        if !damage::is_initialized(mirror) {
            return Ok(());
        }
        let guard = self.repair(mirror, guard).await?;
        let _packing = self.packing_lock(mirror).lock_owned().await;
        in_thread("remove temporary files of", mirror, remove_temporary_files).await?;
        let counts = in_thread("count the objects of", mirror, count_objects).await?;
        if !counts.needs_packing() || counts.bytes > free_bytes {
            return Ok(());
        }
        remove_stale_locks(mirror).await?;
        Git::new(mirror, self.fetch_timeout).run(&["pack-refs", "--all"]).await?;
        // In a shallow mirror, git also rewrites the file `shallow`, as a fetch does.
        let _guard = mirror.join("shallow").exists().then_some(guard);
        Git::new(mirror, TIMEOUT).run(&REPACK).await?;
        tracing::info!(mirror = %mirror.display(), packs = counts.packs, "packed a mirror");
        Ok(())
    }
}

/// Removes what killed processes have left. The caller must hold both locks of the mirror. Blocking.
fn remove_temporary_files(mirror: &Path) -> io::Result<()> {
    for path in files::entries(&mirror.join(PACKS))? {
        let name = files::name(&path);
        // A fetch has a `.keep` file until its refs are written. Git never joins such a pack.
        if name.starts_with("tmp_") || name.starts_with(".tmp") || name.ends_with(".keep") {
            safe_fs::remove_tree(&path)?;
        } else if name.ends_with(".pack") && !path.with_extension("idx").exists() {
            files::salvage(mirror, &path)?;
        }
    }
    let mut others = files::entries(mirror)?;
    others.extend(loose_files(mirror)?);
    for path in others {
        let is_temporary =
            ["tmp_", ".tmp", "merge-"].iter().any(|start| files::name(&path).starts_with(start));
        let age = || path.metadata().ok()?.modified().ok()?.elapsed().ok();
        if is_temporary && age() > Some(MAX_TEMPORARY_AGE) {
            safe_fs::remove_tree(&path)?;
        }
    }
    Ok(())
}

/// Blocking.
fn loose_files(mirror: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for group in files::entries(&mirror.join("objects"))?.iter().filter(|path| files::name(path).len() == 2) {
        found.extend(files::entries(group)?);
    }
    Ok(found)
}

/// Blocking.
fn count_objects(mirror: &Path) -> io::Result<ObjectCounts> {
    let mut counts = ObjectCounts::default();
    for pack in files::packs_in(&mirror.join(PACKS))? {
        let bytes = pack.metadata()?.len();
        counts.packs += 1;
        counts.bytes += bytes;
        counts.largest_pack_bytes = counts.largest_pack_bytes.max(bytes);
    }
    for object in loose_files(mirror)?.iter().filter(|path| !files::name(path).starts_with("tmp_")) {
        counts.loose += 1;
        counts.bytes += object.metadata()?.len();
    }
    Ok(counts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packing_is_due_after_growth_or_many_files() {
        let is_due = |packs, loose, mib: u64| {
            ObjectCounts { packs, loose, bytes: mib * MIB, largest_pack_bytes: 100 * MIB }.needs_packing()
        };
        assert!(!is_due(49, 999, 149));
        assert!(is_due(50, 0, 101) && is_due(1, 1000, 101) && is_due(2, 0, 150));
    }
}
