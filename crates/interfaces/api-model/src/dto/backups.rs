//! Scheduled backups as the API shows them.

use cluster_state::ClusterState;
use domain::{BackupFile, BackupFolder, CopyLocation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The scheduled backups on one peer's disk, or in the bucket.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct BackupFolderView {
    /// Name of the peer; null for the bucket.
    pub node: Option<String>,
    /// Path of the folder on that peer, or its URL.
    pub path: String,
    /// The backups, newest first.
    pub backups: Vec<BackupView>,
    /// Why the last try has added no backup; null if it has.
    pub failure: Option<String>,
}

/// A scheduled backup.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct BackupView {
    /// Name of the file in its folder.
    pub name: String,
    /// ID of the cluster that wrote it. A restored or recovered cluster has a new one.
    pub cluster: String,
    /// The last log entry that it includes.
    pub index: u64,
    /// When it was taken, by the clock of the peer that wrote it.
    pub at: u64,
    /// Size in bytes.
    pub size: u64,
    /// True if it no longer matches its checksum.
    pub damaged: bool,
}

impl BackupFolderView {
    #[must_use]
    pub fn new(node: Option<String>, folder: &BackupFolder) -> Self {
        Self {
            node,
            path: folder.path.clone(),
            backups: folder.files.iter().rev().map(BackupView::new).collect(),
            failure: folder.failure.as_ref().map(|failure| failure.why().to_owned()),
        }
    }

    /// Returns the bucket first, then the peers by name.
    pub fn all(state: &ClusterState) -> Vec<Self> {
        let mut all = Vec::new();
        for (place, folder) in state.backups.iter() {
            let node = match place {
                CopyLocation::Node(id) => {
                    Some(state.member_name(*id).map_or_else(|| id.to_string(), ToString::to_string))
                }
                CopyLocation::Bucket => None,
            };
            all.push(Self::new(node, folder));
        }
        all.sort_by(|one, other| one.node.cmp(&other.node));
        all
    }
}

impl BackupView {
    fn new(file: &BackupFile) -> Self {
        Self {
            name: file.name.clone(),
            cluster: file.cluster.to_string(),
            index: file.index,
            at: file.at.0,
            size: file.size,
            damaged: file.is_damaged,
        }
    }
}
