//! Gives a mirror's disk space back. The next fetch makes the mirror again.

use std::time::Duration;

use super::files::{self, ORPHANS, PACKS, SALVAGED, in_thread};
use super::inventory::last_use;
use super::{StoredMirror, UpkeepError};
use crate::layout::LARGE_FILES;
use crate::{Error, Mirrors, remove_old_files};

impl Mirrors {
    /// Removes a mirror with its large files, except for commits that are on no branch or tag of a repository. Returns
    /// the freed bytes. Returns None if it is evicted already, is in use, or was used since it was listed.
    pub async fn evict(&self, mirror: &StoredMirror) -> Result<Option<u64>, UpkeepError> {
        let evicted = self.evict_unless_used(mirror).await;
        evicted.map_err(|source| UpkeepError::Evict { mirror: mirror.path.clone(), source })
    }

    async fn evict_unless_used(&self, mirror: &StoredMirror) -> Result<Option<u64>, Error> {
        let path = &mirror.path;
        let is_in_use = || self.usage.lock().is_in_use(path);
        let Ok(mut guard) = self.lock(path).try_lock_owned() else { return Ok(None) };
        let is_evicted = mirror.used_at.is_none() && !path.join(PACKS).exists();
        // Packing begins only with the first lock, so this one need not be kept.
        let is_packing = self.packing_lock(path).try_lock().is_err();
        if is_evicted || is_packing || is_in_use() || last_use(path) != mirror.used_at {
            return Ok(None);
        }
        // Large files go first, because saving the orphans needs room.
        in_thread("remove", &path.join(LARGE_FILES), safe_fs::remove_tree).await?;
        if mirror.owner.is_some_and(|repo| self.dir(repo) == *path) {
            guard = self.repair(path, guard).await?;
            self.save_orphans(path).await?;
        }
        self.forget_fetches(path);
        if is_in_use() {
            return Ok(None);
        }
        let left = in_thread("empty", path, move |path| {
            let _guard = guard;
            safe_fs::remove_tree(&path.join("HEAD"))?;
            files::remove_repository(path).map(|()| safe_fs::measure_tree(path).bytes)
        });
        Ok(Some(mirror.bytes.saturating_sub(left.await?)))
    }

    /// Removes the commits that an eviction or a repair has saved, and that are older than `max_age`.
    pub async fn expire_saved_commits(
        &self,
        mirror: &StoredMirror,
        max_age: Duration,
    ) -> Result<(), UpkeepError> {
        let Ok(_guard) = self.lock(&mirror.path).try_lock_owned() else { return Ok(()) };
        let removed = in_thread("remove old packs of", &mirror.path, move |path| {
            [ORPHANS, SALVAGED].iter().try_for_each(|saved| remove_old_files(&path.join(saved), max_age))
        });
        removed.await.map_err(|source| UpkeepError::Evict { mirror: mirror.path.clone(), source })
    }
}
