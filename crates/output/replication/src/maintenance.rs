//! Background maintenance of blobs: creates missing copies, repairs bad ones, and drops surplus ones.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use common::tasks::Task;
use domain::{Blob, CopyLocation};
use futures::{StreamExt, stream};
use metrics::{counter, gauge};
use state_machine::{AddCopies, Command, DropCopies};
use storage::blobs::is_old;
use tokio::time::{Instant, sleep, sleep_until};
use traced::blocking;

use crate::ClusterStorage;
use crate::bucket_scrub::is_lost;
use crate::metrics::{BAD_COPIES, BLOBS, STORED_BYTES};
use crate::replicate::MAX_CONCURRENT_COPIES;

/// Time between two surveys of the blob copies. A change of nodes or settings starts a survey earlier.
const SURVEY_INTERVAL: Duration = Duration::from_secs(10);
/// How often to poll for changed nodes or settings. Waking on every Raft entry would slow down a busy node.
const STATE_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A replication pass starts no new copies after this long, so that the next survey can react to changes.
/// That survey also finds the remaining blobs.
const MAX_REPLICATION_TIME: Duration = Duration::from_secs(60);
/// Maximum number of blob copies recorded or dropped by one Raft command.
pub(crate) const BATCH_SIZE: usize = 1024;
/// A node keeps its copy of an uploaded blob for this long, in case a concurrent garbage collection deletes
/// the object from the bucket.
const KEEP_AFTER_UPLOAD: Duration = Duration::from_secs(600);
/// Time between two rounds of upkeep in the bucket. Also the minimum age of the objects that they delete.
const COLLECTION_INTERVAL: Duration = Duration::from_secs(3600);
/// Failed reads start a scrub of the bucket at most this often.
const MIN_BUCKET_SCRUB_INTERVAL: Duration = Duration::from_secs(600);
/// Time between two scrubs, which verify every blob copy on this node's disk.
const SCRUB_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The average speed of a scrub. Each blob counts as at least `SCRUB_MIN_BYTES`.
const SCRUB_BYTES_PER_SECOND: f64 = 16e6;
const SCRUB_MIN_BYTES: u64 = 64 * 1024;

impl ClusterStorage {
    /// Replicates, repairs, scrubs and garbage-collects blobs, until the future is dropped.
    pub async fn maintain_blobs(&self) -> Infallible {
        tokio::select! {
            never = self.survey_regularly() => never,
            never = self.replicate_new() => never,
            never = self.repair_bad_copies() => never,
            never = self.scrub_regularly() => never,
            never = self.archive_audit_regularly() => never,
            never = self.index_audit() => never,
            never = Box::pin(self.index_old_runs()) => never,
            never = Box::pin(self.relieve_disk_regularly()) => never,
            never = Box::pin(self.maintain_bucket()) => never,
        }
    }

    async fn survey_regularly(&self) -> Infallible {
        let nodes = || {
            let state = self.parts.replica.state();
            (
                Vec::from_iter(state.peers().map(|(_, peer)| peer.clone())),
                state.settings.content_hash(),
                state.release,
            )
        };
        loop {
            let before = nodes();
            let surveyed = self.parts.tasks.watch(Task::CopySurvey, self.survey()).await;
            self.parts.tasks.record(Task::CopySurvey, &surveyed);
            let changed = async {
                while nodes() == before {
                    sleep(STATE_POLL_INTERVAL).await;
                }
            };
            let _unchanged = tokio::time::timeout(SURVEY_INTERVAL, changed).await;
        }
    }

    /// Checks the replication of all blobs once: makes the missing copies that this node is responsible for,
    /// and drops its surplus copies.
    pub async fn survey(&self) -> io::Result<()> {
        // Catch up first: a node that has just started has stale state.
        if !self.parts.replica.state().copies.is_empty() {
            self.parts.replica.current().await.map_err(io::Error::other)?;
        }
        self.activity.refused.lock().clear();
        let storage = self.clone();
        let (health, duties) = blocking(move || {
            let state = storage.parts.replica.state();
            let blobs = &storage.parts.blobs;
            let mut duties = storage.duties(&state);
            storage.recreate_segments(&state, &duties.unavailable);
            duties.unavailable.retain(|blob| storage.has_unlisted_copy(*blob));
            duties.surplus.retain(|blob| {
                !state.copy_locations(&blob.digest).contains(&CopyLocation::Bucket)
                    || is_old(&blobs.path(&blob.digest), KEEP_AFTER_UPLOAD).unwrap_or(false)
            });
            Ok((storage.health(&state), duties))
        })
        .await?;
        *self.activity.surveyed.lock() = health;
        gauge!(STORED_BYTES).set(duties.stored_bytes as f64);
        gauge!(BLOBS, "state" => "replicated")
            .set((health.blobs - health.under_replicated - health.unavailable) as f64);
        gauge!(BLOBS, "state" => "under_replicated").set(health.under_replicated as f64);
        gauge!(BLOBS, "state" => "unavailable").set(health.unavailable as f64);
        for found in duties.unavailable.chunks(BATCH_SIZE) {
            self.record(AddCopies {
                copies: found.iter().map(|blob| (blob.digest, self.local_place())).collect(),
            })
            .await?;
        }
        self.replicate_all(duties.unavailable.into_iter().chain(duties.spread).collect()).await;
        for surplus in duties.surplus.chunks(BATCH_SIZE) {
            self.drop_surplus(surplus).await?;
        }
        Ok(())
    }

    /// Returns whether this node's disk has a good copy of a blob that the state does not list here.
    /// Blocking.
    pub(crate) fn has_unlisted_copy(&self, blob: Blob) -> bool {
        let blobs = &self.parts.blobs;
        let beyond_repair = &self.activity.beyond_repair;
        if beyond_repair.lock().contains(&blob) || !blobs.path(&blob.digest).exists() {
            return false;
        }
        let is_good = blobs.has(blob);
        if matches!(is_good, Ok(false)) {
            beyond_repair.lock().insert(blob);
        }
        is_good.unwrap_or(false)
    }

    async fn drop_surplus(&self, surplus: &[Blob]) -> io::Result<()> {
        let Some(keep) = self.replicas_to_keep(&self.parts.replica.state()) else { return Ok(()) };
        let mut digests = Vec::new();
        for blob in surplus {
            let relies_on_bucket =
                self.parts.replica.state().copy_locations(&blob.digest).contains(&CopyLocation::Bucket);
            match if relies_on_bucket { self.check_bucket(*blob).await } else { Ok(()) } {
                Ok(()) => digests.push(blob.digest),
                Err(error) if is_lost(&error) => {
                    self.activity.bad.add((*blob, CopyLocation::Bucket));
                }
                Err(error) => return Err(error),
            }
        }
        self.record(DropCopies { node: self.parts.node, digests, keep: Some(keep) }).await
    }

    async fn replicate_new(&self) -> Infallible {
        loop {
            self.replicate_all(self.activity.fresh.take().await.into_iter().collect()).await;
        }
    }

    pub(crate) async fn replicate_all(&self, blobs: Vec<Blob>) {
        let spread = |blob: Blob| async move {
            if self.parts.replica.state().copies.contains(&blob.digest) {
                let failures = self.spread(blob).await.failures;
                tracing::debug!(blob = hex::encode(blob.digest), ?failures, "asked for copies of a blob");
            }
        };
        stream::iter(blobs)
            .take_until(sleep(MAX_REPLICATION_TIME))
            .for_each_concurrent(MAX_CONCURRENT_COPIES, spread)
            .await;
    }

    async fn repair_bad_copies(&self) -> Infallible {
        loop {
            for (blob, place) in self.activity.bad.take().await {
                self.parts.tasks.record_for(
                    Task::BlobRepair,
                    hex::encode(blob.digest),
                    &self.repair(blob, place).await,
                );
            }
        }
    }

    /// Replaces the copy on this node or in the bucket with a good one, or records that it is gone.
    async fn repair(&self, blob: Blob, place: CopyLocation) -> io::Result<()> {
        let is_listed = self.parts.replica.state().copy_locations(&blob.digest).contains(&place);
        if !is_listed || place == self.local_place() && self.has(blob).await {
            return Ok(());
        }
        if place == CopyLocation::Bucket {
            self.activity.bucket_doubted.notify_one();
        }
        let name = hex::encode(blob.digest);
        let at = self.name(place);
        let repaired = match self.fetch(blob, None).await {
            Ok(()) if place == CopyLocation::Bucket => self.upload(blob).await,
            fetched => fetched,
        };
        // Remove any duplicate report: the fetch may have read the same bad copy again.
        self.activity.bad.items.lock().remove(&(blob, place));
        let Err(error) = repaired else {
            counter!(BAD_COPIES).increment(1);
            tracing::warn!(blob = name, at, "replaced a damaged or missing copy");
            return Ok(());
        };
        tracing::error!(blob = name, at, %error, "cannot replace a damaged or missing copy; `troupe cluster forget-lost` lists what has no other");
        if place != CopyLocation::Bucket {
            counter!(BAD_COPIES).increment(1);
            // `forget-lost` must never see old runs without a copy while this peer's index has them.
            let storage = self.clone();
            let recreate = move || {
                storage.recreate_segments(&storage.parts.replica.state(), &[blob]);
                Ok(storage.has_unlisted_copy(blob))
            };
            if blocking(recreate).await? {
                return Ok(());
            }
            return self
                .record(DropCopies { node: self.parts.node, digests: vec![blob.digest], keep: None })
                .await;
        }
        // In another bucket than the cluster's, all objects look missing.
        if !self.has_clusters_bucket(&self.parts.replica.state()) {
            return Err(error);
        }
        self.replace_lost_objects(vec![blob]).await
    }

    /// Periodically verifies all local blobs, to repair damage in unread copies while a good copy still
    /// exists.
    async fn scrub_regularly(&self) -> Infallible {
        loop {
            sleep(SURVEY_INTERVAL).await;
            let storage = self.clone();
            let own = blocking(move || Ok(storage.local_blobs(&storage.parts.replica.state()))).await;
            let mut scrubbed = Ok(());
            for blob in own.unwrap_or_default() {
                let repair = self.repair(blob, self.local_place());
                scrubbed = scrubbed.and(self.parts.tasks.watch(Task::DiskScrub, repair).await);
                sleep(Duration::from_secs_f64(
                    blob.size.max(SCRUB_MIN_BYTES) as f64 / SCRUB_BYTES_PER_SECOND,
                ))
                .await;
            }
            self.parts.tasks.record(Task::DiskScrub, &scrubbed);
            sleep(SCRUB_INTERVAL).await;
        }
    }

    /// The leader scrubs the bucket and deletes its garbage. Any peer scrubs it after a read has missed an object,
    /// because more may be gone.
    async fn maintain_bucket(&self) -> Infallible {
        let tasks = &self.parts.tasks;
        let mut earliest = Instant::now();
        loop {
            let doubted = async {
                sleep_until(earliest).await;
                self.activity.bucket_doubted.notified().await;
            };
            let is_doubted = tokio::time::timeout(COLLECTION_INTERVAL, doubted).await.is_ok();
            let leads = self.parts.replica.leadership().borrow().is_me;
            if !self.has_clusters_bucket(&self.parts.replica.state()) || !leads && !is_doubted {
                tasks.retain_subjects(Task::BucketScrub, |_| false);
                continue;
            }
            if is_doubted {
                earliest = Instant::now() + MIN_BUCKET_SCRUB_INTERVAL;
            }
            let listing = tasks
                .watch(Task::BucketScrub, async { crate::BucketListing::read(&self.bucket()?).await })
                .await;
            let Ok(listing) = listing else {
                tasks.record(Task::BucketScrub, &listing);
                continue;
            };
            let scrubbed = tasks.watch(Task::BucketScrub, self.scrub_bucket(&listing, clock::now())).await;
            tasks.record(Task::BucketScrub, &scrubbed);
            if leads && self.uses_bucket(&self.parts.replica.state()) {
                let deleted = tasks
                    .watch(
                        Task::BucketCollection,
                        self.collect_bucket(&listing, COLLECTION_INTERVAL, clock::now()),
                    )
                    .await;
                tasks.record(Task::BucketCollection, &deleted);
                if let Ok(objects @ 1..) = deleted {
                    tracing::info!(objects, "deleted unused objects in the bucket");
                }
            }
        }
    }

    pub(crate) async fn record(&self, command: impl Into<Command>) -> io::Result<()> {
        self.propose_and_apply(command.into()).await.map_err(io::Error::other)
    }
}
