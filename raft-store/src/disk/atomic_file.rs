//! Atomic writes of small files, durable directory creation, and a cursor for sequential file access.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use super::{Disk, DiskFile};

/// Reads a whole file into memory.
pub(crate) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path)?;
    let mut bytes = vec![0; file.size()? as usize];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Replaces a small file atomically: writes a temporary file, syncs it and renames it. The file is durable
/// when this function returns.
///
/// # Errors
/// After an error, the file has either its old or its new content.
pub fn write(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace(disk, path, |file| file.write_all_at(bytes, 0))
}

/// Like [`write`], but calls `fill` to write the content.
pub(crate) fn replace<T>(
    disk: &dyn Disk,
    path: &Path,
    fill: impl FnOnce(&Arc<dyn DiskFile>) -> io::Result<T>,
) -> io::Result<T> {
    let temporary = path.with_extension("new");
    // Remove any temporary file left by an earlier crash.
    match disk.remove(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }

    let file = disk.create(&temporary)?;
    let filled = fill(&file)?;
    file.sync()?;

    disk.rename(&temporary, path)?;
    disk.sync_dir(path.parent().unwrap_or(Path::new(".")))?;
    Ok(filled)
}

/// Creates a directory and its missing parents, and syncs them so that they survive a crash.
pub(crate) fn make_dir(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let mut missing = Vec::new();
    for ancestor in dir.ancestors() {
        match disk.list(ancestor) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => missing.push(ancestor),
            // Any result other than `NotFound` counts as an existing directory, even if it is unreadable.
            _ => break,
        }
    }

    disk.make_dir(dir)?;

    // A new directory is durable once its parent is synced. Begin with the outermost.
    for parent in missing.into_iter().rev().filter_map(Path::parent) {
        let is_working_dir = parent == Path::new("");
        disk.sync_dir(if is_working_dir { Path::new(".") } else { parent })?;
    }
    Ok(())
}

/// Implements `Read` and `Write` for a file by tracking the current offset.
pub(crate) struct Cursor {
    file: Arc<dyn DiskFile>,
    offset: u64,
}

impl Cursor {
    pub(crate) fn new(file: Arc<dyn DiskFile>) -> Self {
        Self { file, offset: 0 }
    }
}

impl Read for Cursor {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let left = self.file.size()?.saturating_sub(self.offset);
        let count = bytes.len().min(usize::try_from(left).unwrap_or(usize::MAX));

        self.file.read_exact_at(&mut bytes[..count], self.offset)?;
        self.offset += count as u64;
        Ok(count)
    }
}

impl Write for Cursor {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all_at(bytes, self.offset)?;
        self.offset += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
