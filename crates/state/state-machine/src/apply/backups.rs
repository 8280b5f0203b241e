//! Remembers when somebody last fetched a backup, and which scheduled backups there are.

use std::sync::Arc;

use domain::{BackupFolder, Capability, CopyLocation, LogIndex, NodeId, Reply, SinceFormat, not_found};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Records that a node has delivered a complete backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordBackup {
    pub node: NodeId,
    /// The backup's last entry, if it relies on the cluster's blobs.
    pub index: SinceFormat<5, Option<LogIndex>>,
}

impl ApplyCommand for RecordBackup {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.state.last_backup.insert((), context.state.now);
        if let Some(index) = *self.index {
            context.state.unlisted_backups.insert(index, context.state.now);
        }
        Ok(Reply::Done)
    }
}

/// Replaces what the cluster knows of the backups on a peer's disk, or in the bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportBackups {
    pub node: NodeId,
    /// False for the node's own disk.
    pub is_bucket: bool,
    pub folder: Arc<BackupFolder>,
}

impl ReportBackups {
    #[must_use]
    pub fn place(&self) -> CopyLocation {
        if self.is_bucket { CopyLocation::Bucket } else { CopyLocation::Node(self.node) }
    }
}

impl ApplyCommand for ReportBackups {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        if !state.nodes.contains(&self.node) || state.is_worker(self.node) {
            return Err(not_found("peer", self.node));
        }
        let former = state.backups.get(&self.place()).filter(|known| known.path != self.folder.path).cloned();
        if let Some(former) = former.filter(|_| state.release.has(Capability::BackupsKeepBlobs)) {
            state.unlist_backups(&former);
        }
        if self.folder.is_empty() {
            state.backups.remove(&self.place());
        } else {
            state.backups.insert(self.place(), Arc::clone(&self.folder));
        }
        state.forget_unneeded_blobs();
        Ok(Reply::Done)
    }
}
