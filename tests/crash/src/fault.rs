//! A disk that passes every changing operation through a [`Fault`].

use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_store::disk::{Disk, DiskFile, Job, SharedDisk};

/// The kinds of disk operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Creating and renaming files or directories.
    Name,
    /// Removing files.
    Remove,
    /// Syncing a directory.
    SyncDir,
    /// Writing bytes or changing a file's length.
    Write,
    /// Syncing a file.
    Sync,
}

/// Decides for each operation whether it fails.
pub trait Fault: Debug + Send + Sync {
    /// Runs the operation, or does something else instead.
    fn around(&self, operation: Operation, run: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()>;

    /// Writes to a file, or does something else instead.
    fn write(&self, file: &dyn DiskFile, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.around(Operation::Write, &mut || file.write_all_at(bytes, offset))
    }
}

/// A disk with an injected fault.
#[derive(Debug, Clone)]
pub struct FaultyDisk {
    inner: SharedDisk,
    fault: Arc<dyn Fault>,
}

impl FaultyDisk {
    /// Adds a fault to a disk.
    #[must_use]
    pub fn over(inner: SharedDisk, fault: Arc<dyn Fault>) -> Self {
        Self { inner, fault }
    }

    fn file(&self, inner: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(FaultyFile { inner, fault: Arc::clone(&self.fault) })
    }
}

impl Disk for FaultyDisk {
    fn make_dir(&self, dir: &Path) -> io::Result<()> {
        self.fault.around(Operation::Name, &mut || self.inner.make_dir(dir))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        self.inner.list(dir)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(self.inner.open(path)?))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let mut made = None;
        self.fault.around(Operation::Name, &mut || self.inner.create(path).map(|file| made = Some(file)))?;
        made.map(|file| self.file(file)).ok_or_else(|| io::Error::other("the fault made no file"))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.fault.around(Operation::Name, &mut || self.inner.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.fault.around(Operation::Remove, &mut || self.inner.remove(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.fault.around(Operation::SyncDir, &mut || self.inner.sync_dir(dir))
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.inner.free_bytes(dir)
    }

    fn spawn_blocking(&self, job: Job) {
        self.inner.spawn_blocking(job);
    }
}

#[derive(Debug)]
struct FaultyFile {
    inner: Arc<dyn DiskFile>,
    fault: Arc<dyn Fault>,
}

impl DiskFile for FaultyFile {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.inner.read_exact_at(bytes, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.fault.write(&*self.inner, bytes, offset)
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.fault.around(Operation::Write, &mut || self.inner.set_len(bytes))
    }

    fn reserve(&self, bytes: std::ops::Range<u64>) -> io::Result<()> {
        self.fault.around(Operation::Write, &mut || self.inner.reserve(bytes.clone()))
    }

    fn sync(&self) -> io::Result<()> {
        self.fault.around(Operation::Sync, &mut || self.inner.sync())
    }
}
