//! Small files that are written completely or not at all, and files read and written as streams.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use super::{Disk, DiskFile};

pub(crate) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path)?;
    let mut bytes = vec![0; file.size()? as usize];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Writes a small file under another name, syncs it and renames it. The file is durable when this returns.
///
/// # Errors
/// After an error, the file has either its old or its new content.
pub(crate) fn write(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace(disk, path, |file| file.write_all_at(bytes, 0))
}

/// Like [`write`], but `fill` writes the new file.
pub(crate) fn replace<T>(
    disk: &dyn Disk,
    path: &Path,
    fill: impl FnOnce(&Arc<dyn DiskFile>) -> io::Result<T>,
) -> io::Result<T> {
    let aside = path.with_extension("new");
    // Remove what an earlier crash left.
    match disk.remove(&aside) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let file = disk.create(&aside)?;
    let filled = fill(&file)?;
    file.sync()?;
    disk.rename(&aside, path)?;
    disk.sync_dir(path.parent().unwrap_or(Path::new(".")))?;
    Ok(filled)
}

/// Creates a directory and its missing parents. Their names are durable when this returns.
pub(crate) fn make_dir(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let mut missing = Vec::new();
    for above in dir.ancestors() {
        match disk.list(above) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => missing.push(above),
            // The directory exists, even if it cannot be read.
            _ => break,
        }
    }
    disk.make_dir(dir)?;
    let parents = missing.into_iter().rev().filter_map(Path::parent);
    let named = parents.map(|parent| if parent == Path::new("") { Path::new(".") } else { parent });
    named.into_iter().try_for_each(|parent| disk.sync_dir(parent))
}

/// A position in a file for reading and writing in order.
pub(crate) struct Cursor {
    file: Arc<dyn DiskFile>,
    at: u64,
}

impl Cursor {
    pub(crate) fn new(file: Arc<dyn DiskFile>) -> Self {
        Self { file, at: 0 }
    }
}

impl Read for Cursor {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let left = self.file.size()?.saturating_sub(self.at);
        let count = bytes.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        self.file.read_exact_at(&mut bytes[..count], self.at)?;
        self.at += count as u64;
        Ok(count)
    }
}

impl Write for Cursor {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all_at(bytes, self.at)?;
        self.at += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
