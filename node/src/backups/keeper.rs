//! The task of a peer that takes its backups, copies them to the bucket while it leads, and reports both.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use domain::{
    BackupFailure, BackupFile, BackupFolder, ClusterId, ClusterState, CopyLocation, Edition, NodeId, Release,
    ReportBackups, settings,
};
use raft_store::Store;
use raft_store::backup::CapturedState;
use replication::ClusterStorage;
use replication::buckets::InvalidBucket;
use tokio::time::Instant;

use super::bucket::BackupBucket;
use super::folder::{FOLDER, LocalFolder, storage_failure};
use super::schedule::{Retries, Schedule};
use super::{metrics, names};
use crate::config::{Backup, Config};

const MAX_ROUND_INTERVAL: Duration = Duration::from_secs(10);
/// The longest that a bucket may keep the peer from its next backup. Each request has a limit of its own.
const BUCKET_TIMEOUT: Duration = Duration::from_secs(3600);
const MAX_FAILURE_CHARS: usize = 500;

/// The schedule is a default of edition 0.4. Like every protection, it stays when the cluster goes back from that.
fn is_scheduled(state: &ClusterState, is_chosen: bool) -> bool {
    is_chosen || state.edition() >= Edition::V0_4 || !state.backups.is_empty()
}

pub(crate) struct Keeper {
    node: NodeId,
    store: Store,
    storage: ClusterStorage,
    started_at: Instant,
    interval: Duration,
    keep: u64,
    /// Whether any setting of `[backup]` differs from its default.
    is_chosen: bool,
    folder: LocalFolder,
    schedule: Schedule,
    /// `None` until the first try since the node's start. Till then, a failure that is on record stands.
    last_try: Option<Result<(), BackupFailure>>,
    bucket: Option<BackupBucket>,
    bucket_retries: Retries,
    /// The local backup with which this leader has last brought the bucket and its record up to date.
    uploaded: Option<BackupFile>,
}

impl Keeper {
    pub(crate) fn bucket(config: &Config) -> Result<Option<BackupBucket>, InvalidBucket> {
        let url = &config.backup.bucket;
        (!url.is_empty()).then(|| BackupBucket::connect(url, &config.backup.options())).transpose()
    }

    pub(crate) fn new(
        config: &Config,
        store: Store,
        storage: ClusterStorage,
        bucket: Option<BackupBucket>,
        program: &Path,
    ) -> Self {
        let interval = Duration::from_secs(config.backup.interval_seconds);
        let path = config.node.data_dir.join(FOLDER);
        Self {
            node: storage.parts().node,
            store,
            storage,
            started_at: Instant::now(),
            interval,
            keep: config.backup.keep,
            is_chosen: config.backup != Backup::default(),
            folder: LocalFolder {
                path: std::path::absolute(&path).unwrap_or(path),
                // Well above the limit at which the node takes no more work.
                reserve: 2 * (config.raft.min_free_mib << 20),
                program: program.to_owned(),
            },
            schedule: Schedule::new(interval),
            last_try: interval.is_zero().then_some(Ok(())),
            bucket: bucket.filter(|_| !interval.is_zero()),
            bucket_retries: Retries::new(interval),
            uploaded: None,
        }
    }

    /// Runs until the future is dropped.
    pub(crate) async fn run(mut self) {
        let pause =
            if self.interval.is_zero() { MAX_ROUND_INTERVAL } else { self.interval.min(MAX_ROUND_INTERVAL) };
        loop {
            tokio::time::sleep(pause).await;
            // Without a leader the state does not change, or this node does not learn how. Backups of it would only
            // rotate others away.
            let Some(cluster) = self.store.live_leader().and(self.store.state().cluster) else { continue };
            let mut local = self.read_folder(cluster).await;
            if is_scheduled(&self.store.state(), self.is_chosen) && self.is_due(&local, cluster) {
                self.back_up(cluster).await;
                local = self.read_folder(cluster).await;
            }
            self.report(false, local.clone()).await;
            if self.store.is_leader() {
                self.update_bucket(local.newest(Some(cluster))).await;
            } else {
                self.uploaded = None;
            }
        }
    }

    async fn read_folder(&self, cluster: ClusterId) -> BackupFolder {
        let failure = match &self.last_try {
            Some(result) => result.clone().err(),
            None => self.on_record(CopyLocation::Node(self.node)).failure,
        };
        let path = self.folder.path.display().to_string();
        match self.folder.list(cluster).await {
            Ok(files) => BackupFolder { path, files, failure },
            Err(error) => BackupFolder { path, files: Vec::new(), failure: Some(storage_failure(error)) },
        }
    }

    fn is_due(&self, local: &BackupFolder, cluster: ClusterId) -> bool {
        let now = api::now();
        let is_recent = |file: &BackupFile| {
            file.cluster == cluster
                && !file.is_damaged
                && Duration::from_millis(file.at.0.abs_diff(now.0)) < self.interval
        };
        let has_recent = local.failure.is_none() && local.files.iter().any(is_recent);
        self.schedule.is_due(self.started_at.elapsed(), has_recent)
    }

    async fn back_up(&mut self, cluster: ClusterId) {
        if let Err(error) = self.store.linearizable().await {
            tracing::info!(%error, "cannot take a backup now");
            return;
        }
        let began = self.started_at.elapsed();
        let state = CapturedState::from_store(&self.store, api::now());
        let name = names::format(cluster, state.about().index, state.about().at);
        let result = self
            .folder
            .add(state, self.storage.clone(), cluster, name.clone(), self.keep())
            .await
            .map_err(shorten);
        match &result {
            Ok(()) => tracing::info!(name, "took a backup"),
            Err(failure) => tracing::warn!(why = failure.why(), "cannot take a backup"),
        }
        metrics::count("disk", result.as_ref().err());
        self.schedule.record(if result.is_ok() { began } else { self.started_at.elapsed() }, result.is_ok());
        self.last_try = Some(result);
    }

    async fn update_bucket(&mut self, newest: Option<&BackupFile>) {
        let Some(bucket) = &self.bucket else {
            self.report(true, BackupFolder::default()).await;
            return;
        };
        let is_new = |file: &&BackupFile| self.uploaded.as_ref() != Some(*file);
        let Some(file) = newest.filter(is_new) else { return };
        if !self.bucket_retries.may_try(self.started_at.elapsed()) {
            return;
        }
        let added = async {
            bucket.add(&self.folder.path, file, self.keep()).await?;
            bucket.list_own(file.cluster).await.map_err(storage_failure)
        };
        let added = tokio::time::timeout(BUCKET_TIMEOUT, added).await.map_err(storage_failure).flatten();
        let path = bucket.url().to_owned();
        let folder = match added.map_err(shorten) {
            Ok(files) => BackupFolder { path, files, failure: None },
            Err(failure) => {
                tracing::warn!(why = failure.why(), "cannot copy a backup to the bucket");
                let known = self.on_record(CopyLocation::Bucket);
                let files = if known.path == path { known.files } else { Vec::new() };
                BackupFolder { path, files, failure: Some(failure) }
            }
        };
        metrics::count("bucket", folder.failure.as_ref());
        let is_stored = folder.failure.is_none();
        let is_done = self.report(true, folder).await && is_stored;
        self.bucket_retries.record(self.started_at.elapsed(), is_done);
        self.uploaded = is_done.then(|| file.clone());
    }

    /// The largest value of any peer holds, so that a mistake on one deletes nothing.
    fn keep(&self) -> usize {
        self.store.state().largest_setting(&settings::BACKUP_KEEP).max(self.keep) as usize
    }

    fn on_record(&self, place: CopyLocation) -> BackupFolder {
        self.store.state().backups.get(&place).map(|folder| BackupFolder::clone(folder)).unwrap_or_default()
    }

    /// Returns false if the cluster does not know the folder's contents yet. A later round tries again.
    async fn report(&self, is_bucket: bool, folder: BackupFolder) -> bool {
        let report = ReportBackups { node: self.node, is_bucket, folder: Arc::new(folder) };
        let known = self.on_record(report.place());
        if known == *report.folder || known.is_empty() && report.folder.is_empty() {
            return true;
        }
        if self.store.state().release < Release::FOURTH {
            return false;
        }
        let reported = self.store.propose(report.into()).await;
        reported.inspect_err(|error| tracing::info!(%error, "cannot report the backups now")).is_ok()
    }
}

fn shorten(failure: BackupFailure) -> BackupFailure {
    let why = common::text::shorten(&common::text::one_line(failure.why()), MAX_FAILURE_CHARS);
    match failure {
        BackupFailure::Storage(_) => BackupFailure::Storage(why),
        BackupFailure::Verification(_) => BackupFailure::Verification(why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_of_an_earlier_edition_has_a_schedule_only_if_it_asks_for_one() {
        let mut state = ClusterState::default();
        assert!(!is_scheduled(&state, false) && is_scheduled(&state, true));
        state.recorded_edition.insert((), Edition::V0_4);
        assert!(is_scheduled(&state, false));
    }
}
