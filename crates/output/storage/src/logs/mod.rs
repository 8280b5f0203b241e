//! Stores each attempt's log as an append-only file of frames, and seals it into a blob when the attempt
//! ends.
//!
//! Each frame records how far the container's spool has been copied. A restarted node continues exactly
//! there, so no byte is lost or copied twice.

mod copier;
mod cursor;
mod disk;
mod files;
mod filter;
mod frame;
mod index;
mod lines;
mod mask;
mod outline;
mod problem_matchers;
mod reader;
mod replay_log;
mod replica;
mod scan;
mod sealed;
mod secret_forms;
mod severity;
mod spool;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use common::error::Cause;
use domain::AttemptId;
use parking_lot::Mutex;
use tokio::sync::watch;

pub use copier::{PumpResult, SpoolCopier};
pub use cursor::{Cursor, Selection};
pub use files::LogFile;
pub use frame::{Content, Frame, FrameRef, MAX_FRAME_BYTES, Stream};
pub use lines::{Line, LineSplitter, LineStart};
pub use mask::IDENTITY_TOKEN_START;
pub use outline::{Outline, OutlineBuilder, Section};
pub use problem_matchers::RemoteFiles;
pub use reader::{Page, follow, read};
pub use replay_log::Event;
pub use replica::CopyWriter;
pub use sealed::SealedReader;
pub use severity::line_level;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("log {}: {action}: {source}", path.display())]
    Io { path: PathBuf, action: &'static str, source: std::io::Error },
    /// The spool contains data that the container's init process never writes.
    #[error("spool {}: {why}", path.display())]
    BadSpool {
        path: PathBuf,
        #[source]
        why: Cause,
    },
    /// A secret could not be masked.
    #[error("{why}; no more output is shown, because it could reveal secrets")]
    Unmasked {
        /// The reason. It may name the secret, but never contains its value.
        why: String,
    },
    #[error("no log of attempt {attempt} is on this node")]
    NotHere { attempt: AttemptId },
}

/// Builds the error for data written by a later release. Such data must be neither read nor truncated.
fn newer_release_error() -> std::io::Error {
    let why = "the rest was written by a later release: start that release again, or a later one";
    std::io::Error::new(std::io::ErrorKind::InvalidData, why)
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct WriteProgress {
    /// Length of all complete frames in the file.
    file_bytes: u64,
}

#[derive(Debug, Clone, Copy)]
struct Limits {
    /// Maximum number of output bytes to keep.
    output: u64,
    /// Maximum number of events from the container's init process.
    events: usize,
}

/// Settings for a job whose output is searched for commands and secrets.
#[derive(Debug, Clone, Default)]
pub struct FilterSettings {
    /// Secrets to mask, as (name, value).
    pub secrets: Vec<(String, String)>,
    /// Whether to keep `::debug::` lines.
    pub debug: bool,
    /// The directories from which problem matcher files may be read. The first is the workspace.
    pub directories: Vec<crate::artifacts::SharedDirectory>,
    pub remote: Option<Arc<dyn RemoteFiles>>,
}

/// All logs of this node. Each attempt has its own directory below `root`.
#[derive(Debug, Clone)]
pub struct LogStore {
    root: PathBuf,
    cap_bytes: u64,
    live: Arc<Mutex<HashMap<AttemptId, watch::Sender<WriteProgress>>>>,
    indexes: Arc<reader::Indexes>,
}

impl LogStore {
    /// Keeps `cap_bytes` of output for each attempt, then adds a marker that says how much was dropped. A log
    /// file has at most about twice that size plus 1 MiB, so output in very small pieces is dropped earlier.
    #[must_use]
    pub fn new(root: PathBuf, cap_bytes: u64) -> Self {
        Self { root, cap_bytes, live: Arc::default(), indexes: Arc::default() }
    }

    /// Returns an attempt's directory, which holds its log, control directory and workspace. The runner
    /// creates it.
    #[must_use]
    pub fn attempt_dir(&self, attempt: AttemptId) -> PathBuf {
        self.root.join(format!("{}-{}", attempt.job, attempt.number))
    }

    fn log_path(&self, attempt: AttemptId) -> PathBuf {
        self.attempt_dir(attempt).join("log")
    }

    /// File name of the replay log, which lets a restarted node resume an attempt. It is never shown to
    /// users, and is deleted with the workspace.
    pub const REPLAY_LOG_FILE: &str = "journal";

    /// Opens an attempt's log for writing, and resumes where an earlier process stopped. Replays all earlier
    /// events, except output, to `seen`. Blocking.
    ///
    /// # Errors
    /// [`Error::Io`] if the log or its replay log cannot be opened or read, [`Error::Unmasked`] if there are too
    /// many secrets.
    pub fn copier(
        &self,
        attempt: AttemptId,
        spool: &Path,
        events: usize,
        settings: Option<&FilterSettings>,
        seen: &mut dyn FnMut(Event),
    ) -> Result<SpoolCopier, Error> {
        let (sender, _) = watch::channel(WriteProgress::default());
        let log = self.log_path(attempt);
        let replay_log = self.attempt_dir(attempt).join(Self::REPLAY_LOG_FILE);
        let filter = settings.map(filter::Filter::new);
        let limits = Limits { output: self.cap_bytes, events };
        let copier =
            SpoolCopier::open(log, replay_log, spool.to_owned(), limits, filter, sender.clone(), seen)?;
        // Drop the cached index, because opening the copier may have truncated the log.
        self.indexes.forget(attempt);
        self.live.lock().insert(attempt, sender);
        Ok(copier)
    }

    /// Tells the followers of a log that its writer is gone. Call once per copier.
    pub fn end(&self, attempt: AttemptId) {
        if let Some(sender) = self.live.lock().remove(&attempt) {
            sender.send_modify(|_| {});
        }
    }

    /// Subscribes to the size of a log that is being written. Returns None if the log has no writer.
    fn progress(&self, attempt: AttemptId) -> Option<watch::Receiver<WriteProgress>> {
        self.live.lock().get(&attempt).map(watch::Sender::subscribe)
    }
}
