//! The file system as the log and the snapshots use it. It is a trait, so that a simulated disk can lose data
//! that was not synced.
//!
//! Written data is durable only after [`DiskFile::sync`]. A change of names (create, rename, remove) is durable only after [`Disk::sync_dir`] of the directory.

pub(crate) mod atomic_file;
mod local;

use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use local::LocalDisk;

pub type SharedDisk = Arc<dyn Disk>;

/// A blocking operation.
pub type Job = Box<dyn FnOnce() + Send>;

/// A file system. Every function except [`Disk::spawn_blocking`] blocks.
pub trait Disk: Debug + Send + Sync {
    /// Creates a directory and its missing parents.
    fn make_dir(&self, dir: &Path) -> io::Result<()>;

    /// The files in a directory, sorted by name, without directories.
    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>>;

    /// Opens a file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Creates a file. Fails with `AlreadyExists` if there is one.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Renames a file within its directory and replaces an existing one atomically.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes changes of names in a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// The bytes that can still be written below a directory.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;

    /// Runs a blocking operation without holding up the caller: on a thread, or in simulated time.
    fn spawn_blocking(&self, job: Job);
}

/// An open file. It stays open when it is renamed or removed. Every function blocks.
pub trait DiskFile: Debug + Send + Sync {
    /// In bytes.
    fn size(&self) -> io::Result<u64>;

    /// Fills `bytes` with the content from `offset` on. Fails with `UnexpectedEof` when the file is too
    /// short.
    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()>;

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, bytes: u64) -> io::Result<()>;

    /// Reserves `bytes` from the beginning of the file and extends it to that length with zeros. Fails with
    /// `StorageFull` when there is not enough space.
    fn reserve(&self, bytes: u64) -> io::Result<()>;

    /// Makes the written data and the length of the file durable.
    ///
    /// # Errors
    /// After an error, it is unknown which of the data written before is durable. Never retry.
    fn sync(&self) -> io::Result<()>;

    /// A number that stays with the file through writes, renames and restarts, and that a copy of it does not
    /// have. It is 0 on disks whose files cannot be copied.
    fn identity(&self) -> io::Result<u64> {
        Ok(0)
    }
}

/// Runs a blocking operation on the disk's threads and waits for its result.
pub(crate) async fn blocking<T: Send + 'static>(
    disk: &dyn Disk,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, done) = tokio::sync::oneshot::channel();
    // The caller may have gone. Then nobody needs the result.
    disk.spawn_blocking(Box::new(move || drop(sender.send(work()))));
    done.await.map_err(|_| io::Error::other("disk operation ended without a result"))?
}
