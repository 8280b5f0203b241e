//! Reads the spool, the file in which a container's init process writes its output. Frees the disk space of
//! the parts that were copied to the log.

use std::io;
use std::path::PathBuf;

use common::error::Cause;
use rustix::fs::{FallocateFlags, OFlags};

use super::Error;
use super::disk::{fill, open_spool};

const READ_BYTES: u64 = 1024 * 1024;
/// The copied part of the spool is freed by punching holes in multiples of this size.
const PUNCH_BYTES: u64 = 4 * 1024 * 1024;

#[derive(Debug)]
pub(super) struct Spool {
    path: PathBuf,
    /// Number of bytes at the start of the file whose disk space was already freed.
    punched: u64,
}

impl Spool {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, punched: 0 }
    }

    /// Reads at most one MiB from an offset. Returns nothing if the file does not exist yet.
    pub(super) fn read(&self, from: u64) -> Result<Vec<u8>, Error> {
        let failed = |action| move |source| Error::Io { path: self.path.clone(), action, source };
        let file = match open_spool(&self.path, OFlags::RDONLY) {
            Ok(Some(file)) => file,
            Ok(None) => return Err(self.bad("it is not a regular file")),
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(source) => return Err(failed("open")(source)),
        };
        // Size the buffer to the new data, because most reads find none.
        let new = file.metadata().map_err(failed("read"))?.len().saturating_sub(from);
        let mut bytes = vec![0; new.min(READ_BYTES) as usize];
        let filled = fill(&file, &mut bytes, from).map_err(failed("read"))?;
        bytes.truncate(filled);
        Ok(bytes)
    }

    /// Frees the disk space of the first `copied` bytes. The file keeps its length. Best effort, because some
    /// file systems do not support it.
    pub(super) fn free(&mut self, copied: u64) {
        let whole = copied / PUNCH_BYTES * PUNCH_BYTES;
        if whole <= self.punched {
            return;
        }
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let punch = open_spool(&self.path, OFlags::WRONLY).and_then(|file| {
            let file = file.ok_or_else(|| io::Error::other("it is not a regular file"))?;
            Ok(rustix::fs::fallocate(&file, flags, self.punched, whole - self.punched)?)
        });
        match punch {
            Ok(()) => self.punched = whole,
            Err(error) => tracing::debug!(%error, "cannot free the disk space of the copied spool"),
        }
    }

    /// Builds the error for a spool with invalid contents.
    pub(super) fn bad(&self, why: impl Into<Cause>) -> Error {
        Error::BadSpool { path: self.path.clone(), why: why.into() }
    }
}
