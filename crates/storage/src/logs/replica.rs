//! Writes this node's copy of a log that grows on another node.

use std::fs::{DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use domain::AttemptId;

use super::LogStore;
use super::cursor::Cursor;
use super::disk::read_all_frames;

/// The only writer of a copy. Blocking.
#[derive(Debug)]
pub struct CopyWriter {
    path: PathBuf,
    /// None before the first frame, because an empty copy would claim that the log is empty.
    file: Option<File>,
}

impl LogStore {
    /// Opens a copy after its last valid frame. The cursor is at that place. Blocking.
    pub fn copy_writer(&self, attempt: AttemptId) -> io::Result<(CopyWriter, Cursor)> {
        let (path, mut cursor) = (self.log_path(attempt), Cursor::default());
        let file = match File::options().read(true).append(true).open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            file => Some(file?),
        };
        if let Some(file) = &file {
            let valid = read_all_frames(file, 0..file.metadata()?.len(), |frame| {
                cursor.advance(frame);
                Ok(())
            })?;
            file.set_len(valid)?;
            self.indexes.forget(attempt);
        }
        Ok((CopyWriter { path, file }, cursor))
    }
}

impl CopyWriter {
    /// Appends whole frames. After an error, the copy must be opened again.
    pub fn append(mut self, frames: &[u8]) -> io::Result<Self> {
        if self.file.is_none()
            && let Some(directory) = self.path.parent()
        {
            DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
            self.file = Some(File::options().append(true).create_new(true).open(&self.path)?);
        }
        self.file.iter_mut().try_for_each(|file| file.write_all(frames))?;
        Ok(self)
    }

    /// Makes the copy durable, with the directories that were made for it.
    pub fn sync(&self) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        file.sync_data()?;
        let parents = ["", "..", "../.."].map(|up| self.path.with_file_name(up));
        parents.iter().try_for_each(|directory| File::open(directory)?.sync_all())
    }
}
