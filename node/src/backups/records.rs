//! Reads and writes what the cluster knows of its scheduled backups.

use std::sync::Arc;

use domain::{BackupFailure, BackupFolder, CopyLocation, NodeId, settings};
use raft_store::Store;
use state_machine::ReportBackups;

const MAX_FAILURE_CHARS: usize = 500;

#[derive(Clone)]
pub(super) struct BackupRecords {
    pub(super) node: NodeId,
    pub(super) store: Store,
    /// This peer's `backup.keep`.
    pub(super) keep: u64,
}

impl BackupRecords {
    pub(super) fn keep(&self) -> usize {
        let keep = self.store.state().setting_for_deletion(&settings::BACKUP_KEEP, self.keep);
        keep.map_or(usize::MAX, |keep| keep as usize)
    }

    pub(super) fn on_record(&self, place: CopyLocation) -> BackupFolder {
        self.store.state().backups.get(&place).map(|folder| BackupFolder::clone(folder)).unwrap_or_default()
    }

    /// Returns false if the cluster does not know the folder's contents yet. A later round tries again.
    pub(super) async fn report(&self, is_bucket: bool, folder: BackupFolder) -> bool {
        let report = ReportBackups { node: self.node, is_bucket, folder: Arc::new(folder) };
        let known = self.on_record(report.place());
        if known == *report.folder || known.is_empty() && report.folder.is_empty() {
            return true;
        }
        let reported = self.store.propose(report.into()).await;
        reported.inspect_err(|error| tracing::info!(%error, "cannot report the backups now")).is_ok()
    }
}

pub(super) fn shorten(failure: BackupFailure) -> BackupFailure {
    let why = common::text::shorten(&common::text::one_line(failure.why()), MAX_FAILURE_CHARS);
    match failure {
        BackupFailure::Storage(_) => BackupFailure::Storage(why),
        BackupFailure::Verification(_) => BackupFailure::Verification(why),
    }
}
