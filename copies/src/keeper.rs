//! The background work of a node: it makes missing copies, mends bad ones, and gives up surplus ones.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::time::Duration;

use domain::{AddCopies, Blob, Command, DropCopies, Place};
use futures::{StreamExt, stream};
use metrics::{counter, gauge};
use storage::blobs::{blocking, is_old};
use tokio::time::sleep;

use crate::ClusterStorage;
use crate::metrics::{BAD_COPIES, BLOBS, STORED_BYTES};
use crate::spread::AT_ONCE;

/// Time between two surveys while the nodes stay the same.
const SURVEY_EVERY: Duration = Duration::from_secs(10);
/// The state is checked for changes of nodes this often. Waking for each entry would slow down a busy node.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// No further copy begins after this long, so that the next survey sees what has changed. It finds the rest.
const SPREAD_FOR: Duration = Duration::from_secs(60);
/// Copies in one command.
const BATCH: usize = 1024;
/// A node keeps what it uploaded for this long. That outlasts a deletion of the same object as garbage.
const KEEP_UPLOADED: Duration = Duration::from_secs(600);
/// Time between two collections of garbage in the bucket, and the age from which an unused object is garbage.
const COLLECT_EVERY: Duration = Duration::from_secs(3600);
/// Pause between two checks of all copies on this disk.
const SCRUB_EVERY: Duration = Duration::from_secs(24 * 3600);
/// Average speed of that check, and the least that one blob counts for.
const SCRUB_BYTES_PER_SECOND: f64 = 16e6;
const SCRUB_MIN_BYTES: u64 = 64 * 1024;

impl ClusterStorage {
    /// Does the background work for blobs until the future is dropped.
    pub async fn keep_blobs(&self) -> Infallible {
        tokio::select! {
            never = self.survey_regularly() => never,
            never = self.spread_fresh() => never,
            never = self.mend_bad() => never,
            never = self.scrub_regularly() => never,
            never = self.collect_regularly() => never,
        }
    }

    async fn survey_regularly(&self) -> Infallible {
        let nodes = || {
            let state = self.parts.replica.state();
            (state.nodes.content_hash(), state.settings.content_hash(), state.release)
        };
        loop {
            let before = nodes();
            if let Err(error) = self.survey().await {
                tracing::debug!(%error, "cannot survey the copies now");
            }
            let changed = async {
                while nodes() == before {
                    sleep(LOOK_EVERY).await;
                }
            };
            let _unchanged = tokio::time::timeout(SURVEY_EVERY, changed).await;
        }
    }

    /// Does this node's part to give each blob the right number of copies.
    pub async fn survey(&self) -> io::Result<()> {
        // A node that has just started would act on what was true long ago.
        if !self.parts.replica.state().copies.is_empty() {
            self.parts.replica.current().await.map_err(io::Error::other)?;
        }
        crate::lock(&self.activity.refused).clear();
        let storage = self.clone();
        let (health, duties) = blocking(move || {
            let (state, blobs) = (storage.parts.replica.state(), &storage.parts.blobs);
            let mut duties = storage.duties(&state);
            duties.unavailable.retain(|blob| storage.has_unlisted(*blob));
            duties.surplus.retain(|blob| {
                !state.places(&blob.digest).contains(&Place::Bucket)
                    || is_old(&blobs.path(&blob.digest), KEEP_UPLOADED).unwrap_or(false)
            });
            Ok((storage.health(&state), duties))
        })
        .await?;
        *crate::lock(&self.activity.surveyed) = health;
        gauge!(STORED_BYTES).set(duties.stored_bytes as f64);
        gauge!(BLOBS, "state" => "replicated")
            .set((health.blobs - health.under_replicated - health.unavailable) as f64);
        gauge!(BLOBS, "state" => "under_replicated").set(health.under_replicated as f64);
        gauge!(BLOBS, "state" => "unavailable").set(health.unavailable as f64);
        for found in duties.unavailable.chunks(BATCH) {
            self.record(AddCopies { copies: found.iter().map(|blob| (blob.digest, self.here())).collect() })
                .await?;
        }
        self.spread_all(duties.unavailable.into_iter().chain(duties.spread).collect()).await;
        for surplus in duties.surplus.chunks(BATCH) {
            self.give_up(surplus).await?;
        }
        Ok(())
    }

    /// Blocking.
    fn has_unlisted(&self, blob: Blob) -> bool {
        let (blobs, beyond_repair) = (&self.parts.blobs, &self.activity.beyond_repair);
        if crate::lock(beyond_repair).contains(&blob) || !blobs.path(&blob.digest).exists() {
            return false;
        }
        let is_good = blobs.has(blob);
        if matches!(is_good, Ok(false)) {
            crate::lock(beyond_repair).insert(blob);
        }
        is_good.unwrap_or(false)
    }

    async fn give_up(&self, surplus: &[Blob]) -> io::Result<()> {
        let Some(keep) = self.replicas_to_keep(&self.parts.replica.state()) else { return Ok(()) };
        let mut digests = Vec::new();
        for blob in surplus {
            let relies_on_bucket = self.parts.replica.state().places(&blob.digest).contains(&Place::Bucket);
            match if relies_on_bucket { self.check_bucket(*blob).await } else { Ok(()) } {
                Ok(()) => digests.push(blob.digest),
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData) => {
                    self.activity.bad.add((*blob, Place::Bucket));
                }
                Err(error) => return Err(error),
            }
        }
        self.record(DropCopies { node: self.parts.node, digests, keep: Some(keep) }).await
    }

    async fn spread_fresh(&self) -> Infallible {
        loop {
            self.spread_all(self.activity.fresh.take().await.into_iter().collect()).await;
        }
    }

    async fn spread_all(&self, blobs: Vec<Blob>) {
        let spread = |blob: Blob| async move {
            if self.parts.replica.state().copies.contains(&blob.digest) {
                let failures = self.spread(blob).await.failures;
                tracing::debug!(blob = hex::encode(blob.digest), ?failures, "asked for copies of a blob");
            }
        };
        stream::iter(blobs).take_until(sleep(SPREAD_FOR)).for_each_concurrent(AT_ONCE, spread).await;
    }

    async fn mend_bad(&self) -> Infallible {
        loop {
            for (blob, place) in self.activity.bad.take().await {
                self.mend(blob, place).await;
            }
        }
    }

    /// Replaces the copy on this node or in the bucket with a good one.
    async fn mend(&self, blob: Blob, place: Place) {
        let is_listed = self.parts.replica.state().places(&blob.digest).contains(&place);
        if !is_listed || place == self.here() && self.has(blob).await {
            return;
        }
        counter!(BAD_COPIES).increment(1);
        let (name, at) = (hex::encode(blob.digest), self.name(place));
        let mended = match self.fetch(blob, None).await {
            Ok(()) if place == Place::Bucket => self.upload(blob).await,
            fetched => fetched,
        };
        // The fetch may have found the same copy bad again.
        crate::lock(&self.activity.bad.items).remove(&(blob, place));
        let Err(error) = mended else {
            return tracing::warn!(blob = name, at, "replaced a damaged or missing copy");
        };
        tracing::error!(blob = name, at, %error, "cannot replace a damaged or missing copy; `troupe cluster forget-lost` lists what has no other");
        // The bucket stays listed: a wrong setting on this node also makes its objects look missing.
        if place != Place::Bucket
            && let Err(error) = self
                .record(DropCopies { node: self.parts.node, digests: vec![blob.digest], keep: None })
                .await
        {
            tracing::warn!(blob = name, %error, "cannot record that a copy is gone");
        }
    }

    /// Finds damage in copies that nobody reads, while there still is a good one.
    async fn scrub_regularly(&self) -> Infallible {
        loop {
            sleep(SURVEY_EVERY).await;
            let storage = self.clone();
            let own = blocking(move || Ok(storage.own_blobs(&storage.parts.replica.state()))).await;
            for blob in own.unwrap_or_default() {
                self.mend(blob, self.here()).await;
                sleep(Duration::from_secs_f64(
                    blob.size.max(SCRUB_MIN_BYTES) as f64 / SCRUB_BYTES_PER_SECOND,
                ))
                .await;
            }
            sleep(SCRUB_EVERY).await;
        }
    }

    async fn collect_regularly(&self) -> Infallible {
        loop {
            sleep(COLLECT_EVERY).await;
            if !self.uses_bucket(&self.parts.replica.state())
                || !self.parts.replica.leadership().borrow().is_me
            {
                continue;
            }
            match self.collect_bucket(COLLECT_EVERY).await {
                Ok(0) => {}
                Ok(objects) => tracing::info!(objects, "deleted unused objects in the bucket"),
                Err(error) => tracing::warn!(%error, "cannot delete unused objects in the bucket"),
            }
        }
    }

    async fn record(&self, command: impl Into<Command>) -> io::Result<()> {
        self.change(command.into()).await.map_err(io::Error::other)
    }
}
