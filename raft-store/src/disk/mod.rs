//! The file system operations that the log and the snapshots need. They are traits, so that a simulated disk
//! can lose unsynced data.
//!
//! Written data is durable only after [`DiskFile::sync`]. Creating, renaming or removing a file is durable
//! only after [`Disk::sync_dir`] on its directory.

pub mod atomic_file;
mod local;

use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use common::disk::Inodes;
pub use local::LocalDisk;

pub type SharedDisk = Arc<dyn Disk>;

/// A blocking disk operation, to be run in the background.
pub type Job = Box<dyn FnOnce() + Send>;

/// A file system. Every function except [`Disk::spawn_blocking`] blocks.
pub trait Disk: Debug + Send + Sync {
    /// Creates a directory and its missing parents.
    fn make_dir(&self, dir: &Path) -> io::Result<()>;

    /// Lists the files in a directory, sorted by name. Subdirectories are left out.
    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>>;

    /// Opens a file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Creates a file. Fails with `AlreadyExists` if the path exists.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Renames a file within its directory. Atomically replaces any existing file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes earlier file creations, renames and removals in the directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Returns the available space on the file system that holds `dir`.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;

    /// Returns the inodes of the file system that holds `dir`. The default is for disks without a limit.
    fn inodes(&self, _dir: &Path) -> io::Result<Inodes> {
        Ok(Inodes::default())
    }

    /// Returns whether the file system that holds `dir` needs free space even for a write into reserved
    /// space.
    fn copies_on_write(&self, _dir: &Path) -> io::Result<bool> {
        Ok(false)
    }

    /// Runs a blocking operation in the background: on another thread, or in simulated time.
    fn spawn_blocking(&self, job: Job);
}

/// An open file. It stays open when it is renamed or removed. Every function blocks.
pub trait DiskFile: Debug + Send + Sync {
    /// Returns the file's length in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Fills `bytes` with the content from `offset` on. Fails with `UnexpectedEof` when the file is too
    /// short.
    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()>;

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, bytes: u64) -> io::Result<()>;

    /// Allocates disk space for these bytes of the file, and extends the file with zeros if needed.
    /// Fails with `StorageFull` if there is not enough space.
    fn reserve(&self, bytes: Range<u64>) -> io::Result<()>;

    /// Makes the file's data and length durable.
    ///
    /// # Errors
    /// After a failure, it is unknown which earlier writes are durable. Never retry a failed sync.
    fn sync(&self) -> io::Result<()>;

    /// Returns a number that tells this file from a copy of it. Writes, renames and restarts do not change
    /// the number. The default of 0 is for disks whose files cannot be copied.
    fn identity(&self) -> io::Result<u64> {
        Ok(0)
    }
}

pub(crate) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Runs a blocking operation on the disk's threads and waits for its result.
pub(crate) async fn blocking<T: Send + 'static>(
    disk: &dyn Disk,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, done) = tokio::sync::oneshot::channel();
    // Ignore a send error: it only means that the caller stopped waiting.
    disk.spawn_blocking(Box::new(move || drop(sender.send(work()))));

    done.await.map_err(|_| io::Error::other("disk operation ended without a result"))?
}
