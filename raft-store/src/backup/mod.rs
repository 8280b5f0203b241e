//! Backups: the state of a running cluster at one log index in a file, and a new cluster restored from it.
//!
//! The state is written record by record in the format of a snapshot, so every release that reads old
//! snapshots also reads old backups. The caller may add parts of its own; this module does not depend on what
//! they hold.

mod file;
mod restore;
mod state;

use std::io::{self, Read};

use domain::Timestamp;
use serde::{Deserialize, Serialize};

pub use file::{Part, Writer};
pub use restore::{Backup, NODE_FILES, RestoreSummary};
pub use state::CapturedState;

/// The part that describes the backup.
const ABOUT: &str = "about.json";
const STATE: &str = "state";

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("{0}")]
    Read(#[source] io::Error),
    #[error("not a backup of Troupe")]
    NotABackup,
    #[error(
        "unsupported format {found}: this release reads formats up to {known}; use the release that made the \
         backup, or a later one"
    )]
    NewerFormat {
        found: u32,
        /// The newest format that this build reads.
        known: u32,
    },
    #[error("it is damaged: {why}; use another backup, or take a new one with `troupe cluster backup FILE`")]
    Damaged { why: String },
    /// The file is intact, but this release cannot read the state in it.
    #[error(
        "cannot read the state in the backup: {why}. Troupe {version} made the backup; use that release, or \
         a later one"
    )]
    State {
        why: String,
        /// The release that made the backup.
        version: String,
    },
}

/// Describes a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupInfo {
    pub cluster: String,
    /// The index of the last log entry in the state.
    pub index: u64,
    /// When the backup was taken, by the clock of the node that wrote it.
    pub at: Timestamp,
    /// The number of runs in the state.
    pub runs: u64,
    /// The version of the node that wrote the backup.
    pub version: String,
}

#[derive(Debug, Clone)]
pub struct Contents {
    pub about: BackupInfo,
    /// All parts, in the order of the file.
    pub parts: Vec<Part>,
    /// The length of the file in bytes.
    pub size: u64,
}

impl Contents {
    /// Reads a backup to its end and checks every byte. Blocking.
    pub fn read(input: impl Read) -> Result<Self, BackupError> {
        let (parts, size) = file::read(input)?;
        let about = parts.iter().find(|part| part.name == ABOUT);
        let about = about.ok_or_else(|| file::damaged("about.json is missing"))?;
        let about = serde_json::from_slice(&about.text).map_err(file::damaged)?;
        Ok(Self { about, parts, size })
    }

    /// The text of a part. Its name must end in `.json`.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<&[u8]> {
        self.parts.iter().find(|part| part.name == name).map(|part| &part.text[..])
    }
}
