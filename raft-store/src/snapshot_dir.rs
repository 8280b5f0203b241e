//! Manages the directory that holds the node's current snapshot. Each new snapshot replaces the previous one.
//!
//! A snapshot is written to a temporary file, synced and renamed, and then the directory is synced. So a
//! visible snapshot is always complete.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cluster_state::ClusterState;
use openraft::alias::SnapshotMetaOf;
use parking_lot::Mutex;

use crate::disk::{DiskFile, SharedDisk};
use crate::planted::{self, Bug};
use crate::snapshot::{self, SnapshotError, SnapshotFile};
use crate::types::TypeConfig;

/// The snapshot directory, shared by the state machine, the snapshot builders and the snapshot receiver.
#[derive(Debug)]
pub(crate) struct SnapshotDir {
    disk: SharedDisk,
    dir: PathBuf,
    /// The number for the next temporary file's name. It can start at 0, because `open` removes leftover
    /// files.
    next: AtomicU64,
    /// Held while the current snapshot is replaced, so that an older one never replaces a newer one.
    replace_lock: Mutex<()>,
}

/// A snapshot file that is still being written or received. It is deleted on drop unless it was renamed.
#[derive(Debug)]
pub(crate) struct TemporarySnapshot {
    disk: SharedDisk,
    pub path: PathBuf,
    pub file: Arc<dyn DiskFile>,
}

impl Drop for TemporarySnapshot {
    fn drop(&mut self) {
        match self.disk.remove(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(
                    path = %self.path.display(), %error,
                    "failed to remove a temporary file; it stays until the next start"
                );
            }
            _ => {}
        }
    }
}

impl SnapshotDir {
    /// Opens the directory and creates it if needed. Removes files that an earlier process left incomplete.
    /// Blocking.
    pub(crate) fn open(disk: SharedDisk, dir: &Path) -> io::Result<Self> {
        disk.make_dir(dir)?;
        let opened =
            Self { disk, dir: dir.to_owned(), next: AtomicU64::new(0), replace_lock: Mutex::default() };
        let current = opened.path();
        for file in opened.disk.list(dir)? {
            if file == current {
                // A killed process may have left the snapshot unsynced. Sync it now, because the log entries
                // that it covers will be purged.
                opened.disk.open(&file)?.sync()?;
            } else {
                opened.disk.remove(&file)?;
            }
        }
        opened.disk.sync_dir(dir)?;
        Ok(opened)
    }

    pub(crate) fn disk(&self) -> &SharedDisk {
        &self.disk
    }

    fn path(&self) -> PathBuf {
        self.dir.join("current.snapshot")
    }

    /// Creates a file into which a snapshot is written or received. Blocking.
    pub(crate) fn temporary(&self) -> io::Result<TemporarySnapshot> {
        let path = self.dir.join(format!("new-{}", self.next.fetch_add(1, Ordering::Relaxed)));
        let file = self.disk.create(&path)?;
        Ok(TemporarySnapshot { disk: Arc::clone(&self.disk), path, file })
    }

    /// Opens the current snapshot, if there is one. Blocking.
    pub(crate) fn current(&self) -> Result<Option<SnapshotFile>, SnapshotError> {
        match SnapshotFile::open(&*self.disk, &self.path()) {
            Ok(file) => Ok(Some(file)),
            Err(SnapshotError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes a snapshot and makes it current, unless a newer snapshot was installed meanwhile. The newer
    /// snapshot must stay, because the entries it covers may already be purged. Returns the current snapshot.
    /// Blocking.
    pub(crate) fn write(
        &self,
        meta: &SnapshotMetaOf<TypeConfig>,
        state: &ClusterState,
    ) -> Result<SnapshotFile, SnapshotError> {
        let path = self.path();
        let temporary = self.temporary().map_err(failed("create", &path))?;
        snapshot::write(&temporary.file, &path, meta, state)?;
        if !planted::is(Bug::SkipSnapshotSync) {
            temporary.file.sync().map_err(failed("sync", &path))?;
        }
        let _guard = self.replace_lock.lock();
        if let Some(current) = self.current()?
            && current.meta()?.last_log_id > meta.last_log_id
        {
            return Ok(current);
        }
        self.disk.rename(&temporary.path, &path).map_err(failed("rename", &path))?;
        self.sync()?;
        SnapshotFile::open(&*self.disk, &path)
    }

    /// Makes a received and checked file the current snapshot. Blocking.
    pub(crate) fn adopt(&self, received: &SnapshotFile) -> Result<(), SnapshotError> {
        let path = self.path();
        if received.path == path {
            return Ok(());
        }
        if !planted::is(Bug::SkipSnapshotSync) {
            received.file.sync().map_err(failed("sync", &received.path))?;
        }
        let _guard = self.replace_lock.lock();
        self.disk.rename(&received.path, &path).map_err(failed("rename", &path))?;
        self.sync()
    }

    fn sync(&self) -> Result<(), SnapshotError> {
        if planted::is(Bug::SkipNameSync) {
            return Ok(());
        }
        self.disk.sync_dir(&self.dir).map_err(failed("sync the directory of", &self.path()))
    }
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SnapshotError {
    let path = path.to_owned();
    move |source| SnapshotError::Io { action, path, source }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use openraft::LogId;

    use super::*;
    use crate::disk::LocalDisk;

    fn meta(index: u64) -> SnapshotMetaOf<TypeConfig> {
        SnapshotMetaOf::<TypeConfig> {
            last_log_id: Some(LogId::new_term_index(1, index)),
            ..Default::default()
        }
    }

    fn state(ad_hoc_number: u64) -> ClusterState {
        ClusterState { ad_hoc_number, ..ClusterState::default() }
    }

    fn open(dir: &Path) -> SnapshotDir {
        SnapshotDir::open(Arc::new(LocalDisk), dir).expect("opened")
    }

    #[test]
    fn checked_snapshot_is_not_read_again() -> Result<(), SnapshotError> {
        let dir = tempfile::tempdir().expect("a directory");
        let mut checked = open(dir.path()).write(&meta(1), &state(7))?;
        assert_eq!(checked.content()?.state.ad_hoc_number, 7);
        let mut unchecked = SnapshotFile::open(&LocalDisk, &checked.path)?;
        fs::write(&checked.path, b"other bytes").expect("the file is written");
        assert_eq!(checked.clone().content()?.state.ad_hoc_number, 7);
        assert!(matches!(unchecked.content(), Err(SnapshotError::Damaged { .. })));
        Ok(())
    }

    #[test]
    fn slow_builder_does_not_replace_a_newer_snapshot() -> Result<(), SnapshotError> {
        let here = tempfile::tempdir().expect("one");
        let there = tempfile::tempdir().expect("another");
        let snapshots = open(here.path());
        snapshots.write(&meta(3), &state(3))?;
        let newer = open(there.path()).write(&meta(9), &state(9))?;
        let received = snapshots.temporary().expect("a file");
        let bytes = fs::read(&newer.path).expect("the newer one");
        received.file.write_all_at(&bytes, 0).expect("received");
        snapshots.adopt(&SnapshotFile::open(&LocalDisk, &received.path)?)?;
        // The file was renamed and is the snapshot now, so this drop removes nothing.
        drop(received);
        assert_eq!(snapshots.write(&meta(5), &state(5))?.meta()?, meta(9));
        let mut current = snapshots.current()?.expect("a snapshot");
        assert_eq!(current.content()?.state.ad_hoc_number, 9);
        assert_eq!(snapshots.write(&meta(10), &state(10))?.meta()?, meta(10));
        assert_eq!(fs::read_dir(here.path()).expect("the directory").count(), 1);
        Ok(())
    }

    #[test]
    fn files_of_a_dead_process_are_removed() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        open(dir.path()).write(&meta(3), &state(3))?;
        for left in ["new-0", "received.snapshot"] {
            fs::write(dir.path().join(left), b"half of one")?;
        }
        let snapshots = open(dir.path());
        assert_eq!(fs::read_dir(dir.path())?.count(), 1);
        assert_eq!(snapshots.current()?.expect("a snapshot").meta()?, meta(3));
        Ok(())
    }
}
