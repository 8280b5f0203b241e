//! Implements the disk traits on the real file system.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use common::disk::Inodes;

use super::{Disk, DiskFile, Job};

/// The magic numbers of Btrfs, ZFS and bcachefs.
const COPY_ON_WRITE_FILE_SYSTEMS: [u32; 3] = [0x9123_683e, 0x2fc1_2fc1, 0xca45_1a4e];

/// The real file system. [`Disk::spawn_blocking`] needs a tokio runtime.
#[derive(Debug, Clone, Copy, Default)]
pub struct LocalDisk;

impl Disk for LocalDisk {
    fn make_dir(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                files.push(entry.path());
            }
        }

        files.sort();
        Ok(files)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(OpenOptions::new().read(true).write(true).open(path)?))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        // The log, snapshots and the first token hold secrets: only this user may read them.
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true).mode(0o600);
        Ok(Arc::new(options.open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stats = rustix::fs::statvfs(dir)?;
        Ok(stats.f_bavail.saturating_mul(stats.f_frsize))
    }

    fn inodes(&self, dir: &Path) -> io::Result<Inodes> {
        let stats = rustix::fs::statvfs(dir)?;
        Ok(Inodes { total: stats.f_files, free: stats.f_favail })
    }

    fn copies_on_write(&self, dir: &Path) -> io::Result<bool> {
        let magic = rustix::fs::statfs(dir)?.f_type as u32;
        Ok(COPY_ON_WRITE_FILE_SYSTEMS.contains(&magic))
    }

    fn spawn_blocking(&self, job: Job) {
        // Detach the task: the job reports its own result.
        drop(tokio::task::spawn_blocking(job));
    }
}

impl DiskFile for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        FileExt::read_exact_at(self, bytes, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        FileExt::write_all_at(self, bytes, offset)
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        File::set_len(self, bytes)
    }

    fn reserve(&self, bytes: Range<u64>) -> io::Result<()> {
        let length = bytes.end.saturating_sub(bytes.start);
        Ok(rustix::fs::fallocate(self, rustix::fs::FallocateFlags::empty(), bytes.start, length)?)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }

    /// Returns the file's creation time. The inode number is only a fallback, because inode numbers are
    /// reused and are not stable on every file system.
    fn identity(&self) -> io::Result<u64> {
        let metadata = self.metadata()?;
        let created = metadata.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());

        match created {
            Some(since_epoch) if !since_epoch.is_zero() => Ok(since_epoch.as_nanos() as u64),
            _ => Ok(metadata.ino()),
        }
    }
}
