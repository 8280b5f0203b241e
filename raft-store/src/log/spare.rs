//! The spare: an empty file with allocated space, which becomes the journal's next segment. It reserves the
//! blocks and the inode that the log needs to go on when the disk is full. Every function blocks.

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::disk::{Disk, DiskFile};

const SPARE_FILE: &str = "spare";
const READ_BYTES: usize = 64 * 1024;

#[derive(Debug)]
pub(super) struct Spare {
    file: Arc<dyn DiskFile>,
    pub bytes: u64,
}

impl Spare {
    pub(super) fn create(disk: &dyn Disk, dir: &Path, bytes: u64) -> io::Result<Self> {
        let path = dir.join(SPARE_FILE);
        let file = disk.create(&path)?;

        if let Err(error) = file.reserve(0..bytes).and_then(|()| file.sync()) {
            disk.remove(&path)?;
            return Err(error);
        }

        Ok(Self { file, bytes })
    }

    /// Takes over the spare of an earlier process. Deleting it and creating a new one would be unsafe on a
    /// full disk, because another program could take the space in between.
    ///
    /// Removes the file and returns None if its size is unusable or it holds records. A spare holds records
    /// if it had become a segment, and a crash has undone the rename.
    pub(super) fn recover(disk: &dyn Disk, dir: &Path, bytes: u64) -> io::Result<Option<Self>> {
        let path = dir.join(SPARE_FILE);
        let file = match disk.open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };

        // Allocate again, because a spare that was copied from another disk may have holes.
        let has_full_space = file.reserve(0..bytes).is_ok();
        let size = file.size()?;
        // A spare of another size is still better than none, if there is no space for a full one.
        let has_usable_size = size > 0 && (size == bytes || !has_full_space);
        if has_usable_size && is_blank(&*file, size)? {
            return Ok(Some(Self { file, bytes: size }));
        }

        disk.remove(&path)?;
        Ok(None)
    }

    /// Gives the file the name of a segment.
    pub(super) fn rename(&self, disk: &dyn Disk, to: &Path) -> io::Result<Arc<dyn DiskFile>> {
        disk.rename(&to.with_file_name(SPARE_FILE), to)?;
        Ok(Arc::clone(&self.file))
    }
}

/// Whether the file holds only zeros.
fn is_blank(file: &dyn DiskFile, size: u64) -> io::Result<bool> {
    let zeros = vec![0; READ_BYTES];
    let mut bytes = zeros.clone();

    for offset in (0..size).step_by(READ_BYTES) {
        let length = (size - offset).min(READ_BYTES as u64) as usize;
        file.read_exact_at(&mut bytes[..length], offset)?;
        if bytes != zeros {
            return Ok(false);
        }
    }
    Ok(true)
}
