//! The task of a peer that takes its backups and reports them.

use std::path::Path;
use std::time::Duration;

use common::tasks::Task;
use domain::{BackupFailure, BackupFile, BackupFolder, ClusterId, CopyLocation};
use raft_store::Store;
use raft_store::backup::CapturedState;
use replication::ClusterStorage;
use replication::buckets::InvalidBucket;
use tokio::sync::watch;
use tokio::time::Instant;

use super::bucket::BackupBucket;
use super::folder::{FOLDER, LocalFolder, storage_failure};
use super::records::{BackupRecords, shorten};
use super::schedule::Schedule;
use super::uploader::Uploader;
use super::{metrics, names};
use crate::config::Config;

const MAX_ROUND_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct Keeper {
    records: BackupRecords,
    store: Store,
    storage: ClusterStorage,
    started_at: Instant,
    interval: Duration,
    folder: LocalFolder,
    schedule: Schedule,
    /// Until the first try since the node's start, the result that was on record. `None` until that is read.
    last_try: Option<Result<(), BackupFailure>>,
    bucket: Option<BackupBucket>,
}

impl Keeper {
    pub(crate) fn bucket(config: &Config) -> Result<Option<BackupBucket>, InvalidBucket> {
        let url = &config.backup.bucket;
        (!url.is_empty()).then(|| BackupBucket::connect(url, &config.backup.options())).transpose()
    }

    fn new(
        config: &Config,
        store: Store,
        storage: ClusterStorage,
        bucket: Option<BackupBucket>,
        program: &Path,
    ) -> Self {
        let interval = Duration::from_secs(config.backup.interval_seconds);
        let path = config.node.data_dir.join(FOLDER);
        Self {
            records: BackupRecords {
                node: storage.parts().node,
                store: store.clone(),
                keep: config.backup.keep,
            },
            store,
            storage,
            started_at: Instant::now(),
            interval,
            folder: LocalFolder {
                path: std::path::absolute(&path).unwrap_or(path),
                // Well above the limit at which the node takes no more work.
                reserve: 2 * (config.raft.min_free_mib << 20),
                program: program.to_owned(),
            },
            schedule: Schedule::new(interval),
            last_try: interval.is_zero().then_some(Ok(())),
            bucket: bucket.filter(|_| !interval.is_zero()),
        }
    }

    /// Runs a keeper, and replaces it when its settings change. Never returns.
    pub(crate) async fn follow(
        live: std::sync::Arc<crate::live_config::LiveConfig>,
        store: Store,
        storage: ClusterStorage,
        program: std::path::PathBuf,
    ) {
        loop {
            let now = live.current();
            let keeper =
                Self::new(&now.config, store.clone(), storage.clone(), now.backup_bucket.clone(), &program);
            tokio::select! {
                () = Box::pin(keeper.run()) => {}
                () = live.until_changed(&now, |config| config.backup.clone()) => {}
            }
        }
    }

    async fn run(mut self) {
        let uploader =
            Uploader::new(self.records.clone(), self.folder.path.clone(), self.bucket.take(), self.interval);
        let (newest, for_uploader) = watch::channel(None);
        tokio::join!(self.back_up_regularly(newest), uploader.run(for_uploader));
    }

    async fn back_up_regularly(&mut self, newest: watch::Sender<Option<BackupFile>>) {
        let pause =
            if self.interval.is_zero() { MAX_ROUND_INTERVAL } else { self.interval.min(MAX_ROUND_INTERVAL) };
        loop {
            tokio::time::sleep(pause).await;
            // Without a leader the state does not change, or this node does not learn how. Backups of it would only
            // rotate others away.
            let Some(cluster) = self.store.live_leader().and(self.store.state().cluster) else { continue };
            let mut local = self.read_folder(cluster).await;
            if self.is_due(&local, cluster) {
                self.back_up(cluster).await;
                local = self.read_folder(cluster).await;
            }
            self.records.report(false, local.clone()).await;
            newest.send_replace(local.newest(Some(cluster)).cloned());
        }
    }

    async fn read_folder(&mut self, cluster: ClusterId) -> BackupFolder {
        // Read the record only once. Later it may hold a failure to list the folder, which ends with the next listing.
        let on_record = || self.records.on_record(CopyLocation::Node(self.records.node)).failure;
        let failure = self.last_try.get_or_insert_with(|| on_record().map_or(Ok(()), Err)).clone().err();

        let path = self.folder.path.display().to_string();
        match self.folder.list(cluster).await {
            Ok(files) => BackupFolder { path, files, failure },
            // The backups may still be there, so their blobs must stay.
            Err(error) => BackupFolder {
                path,
                files: self.records.on_record(CopyLocation::Node(self.records.node)).files,
                failure: Some(storage_failure(error)),
            },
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
            .add(state, self.storage.clone(), cluster, name.clone(), self.records.keep())
            .await
            .map_err(shorten);
        if result.is_ok() {
            tracing::info!(name, "took a backup");
        }
        self.storage.parts().tasks.record(Task::Backups, &result.as_ref().map_err(BackupFailure::why));
        metrics::count("disk", result.as_ref().err());
        self.schedule.record(if result.is_ok() { began } else { self.started_at.elapsed() }, result.is_ok());
        self.last_try = Some(result);
    }
}
