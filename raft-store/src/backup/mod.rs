//! Writes a running cluster's state to a backup file, and restores a new cluster from such a file.
//!
//! The state is stored in the snapshot format, so any release that reads old snapshots also reads old
//! backups. Callers may add their own parts, which this module treats as opaque.

mod file;
mod restore;
mod state;

use std::io::{self, Read};

use common::error::Cause;
use domain::Timestamp;
use serde::{Deserialize, Serialize};

pub use file::{Part, Writer};
pub use restore::{Backup, NODE_FILES, RestoreSummary};
pub use state::CapturedState;

/// The name of the part that holds the backup's metadata as JSON.
const ABOUT: &str = "about.json";
/// The name of the part that holds the cluster's state, as a snapshot.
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
    Damaged {
        #[source]
        why: Cause,
    },
    /// The checksum is correct, but this release cannot decode the state in the file.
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

/// A backup's metadata, stored in the part `about.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupInfo {
    pub cluster: String,
    /// The index of the last log entry that the backup includes.
    pub index: u64,
    /// When the backup was taken, by the clock of the node that wrote it.
    pub at: Timestamp,
    pub runs: u64,
    /// The Troupe version that wrote the backup.
    pub version: String,
}

/// The table of contents of a backup file.
#[derive(Debug, Clone)]
pub struct Contents {
    pub about: BackupInfo,
    /// All parts, in file order.
    pub parts: Vec<Part>,
    /// The length of the file in bytes.
    pub size: u64,
}

impl Contents {
    /// Reads a whole backup and verifies its checksum. Blocking.
    pub fn read(input: impl Read) -> Result<Self, BackupError> {
        let (parts, size) = file::read(input)?;

        let about_part = parts
            .iter()
            .find(|part| part.name == ABOUT)
            .ok_or_else(|| file::damaged("about.json is missing"))?;
        let about = serde_json::from_slice(&about_part.text).map_err(file::damaged)?;

        Ok(Self { about, parts, size })
    }

    /// Returns the content of a part. Only `.json` parts are kept in memory; others appear empty.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<&[u8]> {
        self.parts.iter().find(|part| part.name == name).map(|part| &part.text[..])
    }
}
