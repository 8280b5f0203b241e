//! The scheduled backups that peers and the bucket hold.

use serde::{Deserialize, Serialize};

use crate::{ClusterId, LogIndex, Timestamp};

/// What a peer's disk or the bucket holds, as it was last reported.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BackupFolder {
    /// The folder's path or URL.
    pub path: String,
    /// Oldest first. Those of earlier clusters come before the cluster's own.
    pub files: Vec<BackupFile>,
    /// Why the last try has added no backup.
    pub failure: Option<BackupFailure>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BackupFile {
    pub name: String,
    pub cluster: ClusterId,
    /// The last log entry that the backup includes.
    pub index: LogIndex,
    /// By the clock of the peer that wrote it.
    pub at: Timestamp,
    /// In bytes.
    pub size: u64,
    /// True if it has failed a later check of its checksum.
    pub is_damaged: bool,
}

/// The variant order is part of the stored format.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum BackupFailure {
    /// The backup could not be stored, or old ones could not be deleted.
    Storage(String),
    /// The backup was stored, but did not read back correctly.
    Verification(String),
}

impl BackupFolder {
    /// Returns the cluster's latest backup that is not damaged.
    #[must_use]
    pub fn newest(&self, cluster: Option<ClusterId>) -> Option<&BackupFile> {
        self.files.iter().rfind(|file| Some(file.cluster) == cluster && !file.is_damaged)
    }

    /// Returns whether there is nothing to report.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.files.is_empty() && self.failure.is_none()
    }
}

impl BackupFailure {
    #[must_use]
    pub fn why(&self) -> &str {
        let (Self::Storage(why) | Self::Verification(why)) = self;
        why
    }
}

/// The cluster's last restore or recovery.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Restore {
    pub at: Timestamp,
    /// The old cluster lives on, so this one must have no effect outside its machine.
    pub is_drill: bool,
    /// If false, nobody knows which objects later backups of the old cluster name.
    pub has_listed_bucket: bool,
}
