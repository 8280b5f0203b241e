//! The `mark` file reveals two faults that the log's own files cannot show. See docs/adr/0032.
//!
//! - The log has lost its end. To detect this, the mark records the *position* up to which the log was
//!   synced. A position is a byte offset across all of the log's files.
//! - The log was replaced by an older copy. To detect this, the mark records its own file's *identity*: a
//!   number, such as the creation time, that differs in a copy of the file.
//!
//! Either finding is a *doubt*: the log may lack something that this node has acknowledged.
//!
//! The mark is overwritten after each log sync, but is synced only every few seconds. After a power failure it may lag
//! behind the log, but it is never ahead of an intact log.

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

use openraft::alias::LogIdOf;
use serde::{Deserialize, Serialize};

use super::frame::{self, FrameScan};
use super::record::LogSummary;
use crate::disk::{Disk, DiskFile, atomic_file, is_out_of_space};
use crate::types::TypeConfig;

const MARK_FILE: &str = "mark";
/// The mark file's fixed size. It fits in one sector, so a write cannot be torn.
pub const MARK_BYTES: usize = 256;

/// Why a log may lack entries or a vote that its node has acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogDoubt {
    /// The log ends before the position up to which it was once synced.
    Shortened {
        /// The last entry that the log had before it was shortened.
        #[serde(with = "crate::encoding")]
        had: Option<LogIdOf<TypeConfig>>,
    },
    /// The log directory is a copy, for example from a disk backup, and may be out of date.
    Copied,
    /// The mark file is damaged, so the log's completeness cannot be checked.
    BadMark,
}

impl LogDoubt {
    /// Returns the last entry that the log is known to have had.
    pub(crate) fn last_known_entry(self) -> Option<LogIdOf<TypeConfig>> {
        match self {
            Self::Shortened { had } => had,
            Self::Copied | Self::BadMark => None,
        }
    }
}

impl fmt::Display for LogDoubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Shortened { had } => {
                let index = had.map_or(0, |had| had.index);
                write!(f, "the log has lost its end, which was synced up to entry {index}")
            }
            Self::Copied => f.write_str("the log is a copy, which may lack the latest entries"),
            Self::BadMark => f.write_str("log/mark is damaged, so the log may lack the latest entries"),
        }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Mark {
    /// The [`DiskFile::identity`] of the mark file when it was written. A copied file has a different
    /// identity.
    pub file: u64,
    /// The log was synced up to this position. `summary` describes it at that point.
    pub synced: u64,
    pub summary: LogSummary,
    /// Why the log may be incomplete. Persists across restarts until the node has caught up.
    pub doubt: Option<LogDoubt>,
}

impl Mark {
    /// Returns why the recovered log may be incomplete. A doubt from an earlier start still counts. `log_end`
    /// is the position at which the recovered log ends, and `found` is the log's summary.
    fn compare(&self, current_identity: u64, log_end: u64, found: &LogSummary) -> Option<LogDoubt> {
        // Only votes and entries are acknowledged, so losing a commit or purge record is harmless.
        let differs = found.vote != self.summary.vote || found.last != self.summary.last;
        if log_end < self.synced && differs {
            let had_earlier = self.doubt.and_then(LogDoubt::last_known_entry);
            return Some(LogDoubt::Shortened { had: self.summary.last.max(had_earlier) });
        }

        let is_copy = current_identity != self.file;
        self.doubt.or(is_copy.then_some(LogDoubt::Copied))
    }
}

/// Checks the log in `dir`, which ends at position `end`, against its mark file. A missing mark is accepted,
/// because earlier releases wrote none. Blocking.
pub(super) fn check(
    disk: &dyn Disk,
    dir: &Path,
    end: u64,
    found: &LogSummary,
) -> io::Result<Option<LogDoubt>> {
    let path = dir.join(MARK_FILE);
    let bytes = match atomic_file::read(disk, &path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read?,
    };

    let FrameScan::Frame { body, .. } = frame::scan(&bytes, 0, 0) else { return Ok(Some(LogDoubt::BadMark)) };
    let Ok(mark) = codec::decode::<Mark>(body, MARK_BYTES) else { return Ok(Some(LogDoubt::BadMark)) };

    let identity = disk.open(&path)?.identity()?;
    Ok(mark.compare(identity, end, found))
}

/// Replaces the mark file with a new file of the same content. Its identity then differs from the recorded
/// one, so the next start finds [`LogDoubt::Copied`]. This is needed for a copy of a whole disk, whose files
/// keep their identities. Blocking.
pub(crate) fn mark_as_copy(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let path = dir.join(MARK_FILE);
    let bytes = atomic_file::read(disk, &path)?;
    atomic_file::write(disk, &path, &bytes)
}

/// The open mark file, and the content that the next log sync writes to it.
#[derive(Debug, Clone)]
pub(super) struct MarkFile {
    handle: Arc<dyn DiskFile>,
    mark: Mark,
}

impl MarkFile {
    /// Replaces the mark file durably. The file gets a new identity at each start, so an older copy is
    /// detected even if it overwrote the files in place. The log must already be synced up to `synced`.
    /// Blocking.
    pub(super) fn renew(
        disk: &dyn Disk,
        dir: &Path,
        synced: u64,
        summary: &LogSummary,
        doubt: Option<LogDoubt>,
    ) -> io::Result<Self> {
        let fill = |handle: &Arc<dyn DiskFile>| {
            let mark = Mark { file: handle.identity()?, synced, summary: summary.clone(), doubt };
            let filled = Self { handle: Arc::clone(handle), mark };
            filled.write().map(|()| filled)
        };

        let path = dir.join(MARK_FILE);
        match atomic_file::replace(disk, &path, fill) {
            // The node must be able to start on a full disk, so overwrite the existing file instead.
            Err(full) if is_out_of_space(&full) => {
                let existing = disk.open(&path).map_err(|_| full)?;
                let filled = fill(&existing)?;
                filled.handle.sync()?;
                Ok(filled)
            }
            replaced => replaced,
        }
    }

    pub(super) fn doubt(&self) -> Option<LogDoubt> {
        self.mark.doubt
    }

    pub(super) fn clear_doubt(&mut self) {
        self.mark.doubt = None;
    }

    /// Returns an updated mark, to be written once the log is synced up to `synced`.
    pub(super) fn updated(&self, synced: u64, summary: &LogSummary) -> Self {
        let mark = Mark { synced, summary: summary.clone(), ..self.mark };
        Self { handle: Arc::clone(&self.handle), mark }
    }

    /// Overwrites the mark file in place, without syncing it. Blocking.
    pub(super) fn write(&self) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(MARK_BYTES);
        frame::put(&mut bytes, 0, 0, |out| codec::encode_into(&self.mark, out))?;
        bytes.resize(MARK_BYTES, 0);
        self.handle.write_all_at(&bytes, 0)
    }

    /// Makes the last written mark durable. Blocking.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.handle.sync()
    }
}
