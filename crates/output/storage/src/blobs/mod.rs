//! The blobs of a node: immutable bytes named by their SHA-256, in one directory.

mod checksums;
mod read;
mod write;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use domain::{Blob, Digest};
use parking_lot::Mutex;

pub use checksums::{BLOCK_BYTES, Checksums, damaged_blob_error};
pub use read::{ByteStream, Source, slice_to_range};
pub use write::BlobWriter;

/// A node's blob store. Clones share the directory, and nothing else may write to it.
#[derive(Debug, Clone)]
pub struct Blobs {
    root: PathBuf,
    /// Bytes of the disk that must stay free.
    reserve: u64,
    /// Held while a blob is added or removed.
    directory_lock: Arc<Mutex<()>>,
}

/// In bytes.
#[derive(Debug, Clone, Copy)]
pub struct DiskSpace {
    pub free: u64,
    pub total: u64,
}

impl Blobs {
    #[must_use]
    pub fn new(root: PathBuf) -> Self {
        Self { root, reserve: 0, directory_lock: Arc::default() }
    }

    /// Refuses blobs that would leave less than `reserve` bytes free on the disk.
    #[must_use]
    pub fn with_reserve(self, reserve: u64) -> Self {
        Self { reserve, ..self }
    }

    #[must_use]
    pub fn reserve(&self) -> u64 {
        self.reserve
    }

    /// Returns a blob's file path, whether or not the file exists.
    #[must_use]
    pub fn path(&self, digest: &Digest) -> PathBuf {
        let name = hex::encode(digest);
        self.root.join(&name[..2]).join(name)
    }

    fn sums_path(&self, digest: &Digest) -> PathBuf {
        self.path(digest).with_extension("sums")
    }

    /// Measures the disk that holds the blobs. Blocking.
    pub fn disk_space(&self) -> io::Result<DiskSpace> {
        fs::create_dir_all(&self.root)?;
        let disk = rustix::fs::statvfs(&self.root)?;
        let [free, total] = [disk.f_bavail, disk.f_blocks].map(|blocks| blocks.saturating_mul(disk.f_frsize));
        Ok(DiskSpace { free, total })
    }

    /// Fails with `StorageFull` unless `size` more bytes fit on the disk without using the reserve. Blocking.
    pub fn check_free_space(&self, size: u64) -> io::Result<()> {
        let free = self.disk_space()?.free;
        if free >= self.reserve.saturating_add(size) {
            return Ok(());
        }
        let size = size.div_ceil(1 << 20).max(1);
        let free = free >> 20;
        let reserve = self.reserve >> 20;
        let why = format!(
            "the node's disk has no room for {size} MiB more: {free} MiB are free, and {reserve} MiB must stay free (raft.min_free_mib)"
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, why))
    }

    /// Returns whether a blob is present and undamaged. Reads the whole blob and updates its modification
    /// time. Blocking.
    pub fn has(&self, blob: Blob) -> io::Result<bool> {
        if !self.renew(&self.path(&blob.digest))? {
            return Ok(false);
        }
        match self.check(blob) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Updates a blob's modification time. False if the blob is missing.
    fn renew(&self, path: &std::path::Path) -> io::Result<bool> {
        let _moving = self.directory_lock.lock();
        match File::open(path) {
            Ok(present) => present.set_modified(SystemTime::now()).map(|()| true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Removes temporary files left by an earlier process. Call before anything is stored. Blocking.
    pub fn remove_temporaries(&self) -> io::Result<()> {
        for entry in read_dir_or_empty(&self.root)? {
            let entry = entry?;
            // Every top-level file is temporary, because blobs are stored in subdirectories.
            if entry.file_type()?.is_file() {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Returns the digests of the blobs that were last stored more than `age` ago. Blocking.
    pub fn older_than(&self, age: Duration) -> io::Result<BTreeSet<[u8; 32]>> {
        self.find(|path| is_old(path, age))
    }

    /// Returns the digests of all blobs. Blocking.
    pub fn list(&self) -> io::Result<BTreeSet<Digest>> {
        self.find(|_| Ok(true))
    }

    fn find(&self, is_wanted: impl Fn(&std::path::Path) -> io::Result<bool>) -> io::Result<BTreeSet<Digest>> {
        let mut found = BTreeSet::new();
        for directory in read_dir_or_empty(&self.root)? {
            let directory = directory?;
            if !directory.file_type()?.is_dir() {
                continue;
            }
            for entry in read_dir_or_empty(&directory.path())? {
                let entry = entry?;
                let mut digest = [0; 32];
                let named = entry.file_name().to_str().map(|name| hex::decode_to_slice(name, &mut digest));
                if matches!(named, Some(Ok(()))) && is_wanted(&entry.path())? {
                    found.insert(digest);
                }
            }
        }
        Ok(found)
    }

    /// Removes a blob unless it was stored (again) within `age`. Returns whether it was removed. Blocking.
    pub fn remove_old(&self, digest: &[u8; 32], age: Duration) -> io::Result<bool> {
        let path = self.path(digest);
        let _moving = self.directory_lock.lock();
        if !is_old(&path, age)? {
            return Ok(false);
        }
        match fs::remove_file(self.sums_path(digest)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        fs::remove_file(path).map(|()| true)
    }
}

fn read_dir_or_empty(
    directory: &std::path::Path,
) -> io::Result<impl Iterator<Item = io::Result<fs::DirEntry>>> {
    match fs::read_dir(directory) {
        Ok(entries) => Ok(Some(entries).into_iter().flatten()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None.into_iter().flatten()),
        Err(error) => Err(error),
    }
}

/// Whether a file exists and was last written more than `age` ago. A time in the future counts as new.
pub fn is_old(path: &std::path::Path, age: Duration) -> io::Result<bool> {
    match fs::symlink_metadata(path) {
        Ok(found) => Ok(found.modified()?.elapsed().is_ok_and(|passed| passed >= age)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_old_blobs_are_removed_and_storing_again_resets_the_age() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let blobs = Blobs::new(dir.path().join("b"));
        assert!(blobs.older_than(Duration::ZERO)?.is_empty());
        blobs.remove_temporaries()?;
        let hour = Duration::from_secs(3600);
        let digest = blobs.put(&b"one"[..])?.digest;
        let other = blobs.put(&b"two"[..])?.digest;
        for digest in [digest, other] {
            File::open(blobs.path(&digest))?.set_modified(SystemTime::now() - 2 * hour)?;
        }
        assert_eq!(blobs.older_than(hour)?, BTreeSet::from([digest, other]));
        blobs.put(&b"one"[..])?;
        assert_eq!(blobs.older_than(hour)?, BTreeSet::from([other]));
        assert!(!blobs.remove_old(&digest, hour)?);
        assert!(blobs.remove_old(&other, hour)? && !blobs.path(&other).exists());
        assert!(!blobs.remove_old(&other, hour)?, "gone is gone");
        fs::write(dir.path().join("b/.tmpabc"), "half")?;
        blobs.remove_temporaries()?;
        assert!(!dir.path().join("b/.tmpabc").exists() && blobs.path(&digest).exists());
        Ok(())
    }
}
