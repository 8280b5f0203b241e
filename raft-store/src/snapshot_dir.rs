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
pub struct SnapshotDir {
    disk: SharedDisk,
    dir: PathBuf,
    /// The number for the next temporary file's name. It can start at 0, because `open` removes leftover
    /// files.
    next_number: AtomicU64,
    /// Held while the current snapshot is replaced, so that an older one never replaces a newer one.
    replace_lock: Mutex<()>,
}

/// A snapshot file that is still being written or received. It is deleted on drop unless it was renamed.
#[derive(Debug)]
pub struct TemporarySnapshot {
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
    pub fn open(disk: SharedDisk, dir: &Path) -> io::Result<Self> {
        disk.make_dir(dir)?;
        let opened = Self {
            disk,
            dir: dir.to_owned(),
            next_number: AtomicU64::new(0),
            replace_lock: Mutex::default(),
        };

        let current = opened.current_path();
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

    fn current_path(&self) -> PathBuf {
        self.dir.join("current.snapshot")
    }

    /// Creates a file into which a snapshot is written or received. Blocking.
    pub fn temporary(&self) -> io::Result<TemporarySnapshot> {
        let path = self.dir.join(format!("new-{}", self.next_number.fetch_add(1, Ordering::Relaxed)));
        let file = self.disk.create(&path)?;
        Ok(TemporarySnapshot { disk: Arc::clone(&self.disk), path, file })
    }

    /// Opens the current snapshot, if there is one. Blocking.
    pub fn current(&self) -> Result<Option<SnapshotFile>, SnapshotError> {
        match SnapshotFile::open(&*self.disk, &self.current_path()) {
            Ok(file) => Ok(Some(file)),
            Err(SnapshotError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes a snapshot and makes it current, unless a newer snapshot was installed meanwhile. The newer
    /// snapshot must stay, because the entries it covers may already be purged. Returns the current snapshot.
    /// Blocking.
    pub fn write(
        &self,
        meta: &SnapshotMetaOf<TypeConfig>,
        state: &ClusterState,
    ) -> Result<SnapshotFile, SnapshotError> {
        let path = self.current_path();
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
        self.sync_dir()?;
        SnapshotFile::open(&*self.disk, &path)
    }

    /// Makes a received and checked file the current snapshot. Blocking.
    pub fn adopt(&self, received: &SnapshotFile) -> Result<(), SnapshotError> {
        let path = self.current_path();
        if received.path == path {
            return Ok(());
        }

        if !planted::is(Bug::SkipSnapshotSync) {
            received.file.sync().map_err(failed("sync", &received.path))?;
        }

        let _guard = self.replace_lock.lock();
        self.disk.rename(&received.path, &path).map_err(failed("rename", &path))?;
        self.sync_dir()
    }

    fn sync_dir(&self) -> Result<(), SnapshotError> {
        if planted::is(Bug::SkipNameSync) {
            return Ok(());
        }
        self.disk.sync_dir(&self.dir).map_err(failed("sync the directory of", &self.current_path()))
    }
}

/// Returns a function for `map_err` that adds the path and the failed action to an I/O error.
fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SnapshotError {
    let path = path.to_owned();
    move |source| SnapshotError::Io { action, path, source }
}
