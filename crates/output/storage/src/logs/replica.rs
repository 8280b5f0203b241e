//! Writes this node's replica of a log that another node is still writing.

use std::fs::{DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use domain::AttemptId;

use super::LogStore;
use super::cursor::Cursor;
use super::disk::read_all_frames;

/// Appends frames to a log replica. Each replica has only one writer. Blocking.
#[derive(Debug)]
pub struct CopyWriter {
    path: PathBuf,
    /// The file is created with the first frame, because readers would take an empty file for an empty log.
    file: Option<File>,
}

impl LogStore {
    /// Returns the size at which a log takes no more output.
    #[must_use]
    pub fn max_file_bytes(&self) -> u64 {
        super::copier::max_file_bytes(self.cap_bytes)
    }

    /// Opens a log replica for appending, and truncates it after its last valid frame. The returned cursor
    /// points to the replica's end. Blocking.
    pub fn copy_writer(&self, attempt: AttemptId) -> io::Result<(CopyWriter, Cursor)> {
        let path = self.log_path(attempt);
        let mut cursor = Cursor::default();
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
    /// Returns the size of the replica.
    pub fn file_bytes(&self) -> io::Result<u64> {
        self.file.as_ref().map_or(Ok(0), |file| Ok(file.metadata()?.len()))
    }

    /// Appends whole frames. After an error, the replica must be reopened.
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

    /// Syncs the replica and its parent directories to disk.
    pub fn sync(&self) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        file.sync_data()?;
        let parents = ["", "..", "../.."].map(|up| self.path.with_file_name(up));
        parents.iter().try_for_each(|directory| File::open(directory)?.sync_all())
    }
}
