//! Compares the bucket with the state, and replaces what it has lost (docs/adr/0076).
//!
//! A scrub costs one listing and a bounded sample of reads. Only objects that differ from the state cost more.

use std::io::{self, ErrorKind};
use std::ops::Range;

use cluster_state::ClusterState;
use domain::{Blob, CopyLocation, Timestamp};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use metrics::counter;
use sha2::{Digest as _, Sha256};
use state_machine::{AddCopies, DropObjects};
use traced::blocking;

use crate::maintenance::BATCH_SIZE;
use crate::metrics::BAD_COPIES;
use crate::{BucketListing, ClusterStorage};

/// Downloads cost money. A scrub reads at most this many objects, and this much of each.
const SAMPLED_OBJECTS: usize = 64;
const SAMPLED_BYTES: u64 = 1 << 20;
const MAX_CONCURRENT_CHECKS: usize = 16;

/// Tells an object that is gone or damaged from a bucket that fails.
pub(crate) fn is_lost(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData)
}

fn is_whole(checked: io::Result<()>) -> io::Result<bool> {
    checked.map(|()| true).or_else(|error| if is_lost(&error) { Ok(false) } else { Err(error) })
}

/// Chooses by the time, so that a new leader needs no record of what was read before.
fn sample(state: &ClusterState, now: Timestamp) -> Vec<(Blob, Range<u64>)> {
    let first: [u8; 32] = Sha256::digest(now.0.to_le_bytes()).into();
    let ring = state.copies.range(first..).chain(state.copies.range(..first));
    let stored = ring.filter(|(_, copies)| copies.places.contains(&CopyLocation::Bucket));
    let part = |(digest, copies): (&[u8; 32], &domain::Copies)| {
        let start = now.0 % copies.size.div_ceil(SAMPLED_BYTES).max(1) * SAMPLED_BYTES;
        (Blob { digest: *digest, size: copies.size }, start..copies.size.min(start + SAMPLED_BYTES))
    };
    stored.take(SAMPLED_OBJECTS).map(part).collect()
}

impl ClusterStorage {
    /// Finds the objects that are gone or damaged, and those that have come back.
    pub async fn scrub_bucket(&self, listing: &BucketListing, now: Timestamp) -> io::Result<()> {
        let state = self.parts.replica.state();
        let mut absent = Vec::new();
        let mut returned = Vec::new();
        for (digest, copies) in state.copies.iter() {
            let blob = Blob { digest: *digest, size: copies.size };
            match listing.has(blob) {
                false if copies.places.contains(&CopyLocation::Bucket) => absent.push(blob),
                true if !copies.places.iter().any(|place| state.is_live(*place)) => returned.push(blob),
                _ => {}
            }
        }
        for batch in absent.chunks(BATCH_SIZE) {
            // The object may be newer than the listing.
            let check = |blob| async move { Ok((!is_whole(self.check_object(blob).await)?).then_some(blob)) };
            let checks = stream::iter(batch.to_vec()).map(check).buffered(MAX_CONCURRENT_CHECKS);
            let lost: io::Result<Vec<_>> = checks.try_collect().await;
            self.replace_lost_objects(lost?.into_iter().flatten().collect()).await?;
        }
        for batch in returned.chunks(BATCH_SIZE) {
            let checks = stream::iter(batch.to_vec()).map(|blob| self.verify_returned(blob, listing));
            let whole: Vec<_> = checks.buffered(MAX_CONCURRENT_CHECKS).try_collect().await?;
            let copies =
                Vec::from_iter(whole.into_iter().flatten().map(|blob| (blob.digest, CopyLocation::Bucket)));
            if !copies.is_empty() {
                self.record(AddCopies { copies }).await?;
            }
        }
        for (blob, range) in sample(&self.parts.replica.state(), now) {
            if !self.verify_object(blob, range).await? {
                self.replace_lost_objects(vec![blob]).await?;
            }
        }
        Ok(())
    }

    /// Scrubs the bucket if blobs have no copy, because somebody may have put them back since the last scrub.
    pub async fn look_for_lost_objects(&self) -> io::Result<()> {
        let state = self.parts.replica.state();
        let has_losses =
            || state.copies.iter().any(|(_, copies)| copies.places.is_empty() && !*copies.forgotten);
        if self.has_clusters_bucket(&state) && has_losses() {
            self.scrub_bucket(&BucketListing::read(&self.bucket()?).await?, clock::now()).await?;
        }
        Ok(())
    }

    async fn verify_object(&self, blob: Blob, range: Range<u64>) -> io::Result<bool> {
        let read =
            async { self.read_bucket(blob, range).await?.try_for_each(|_| std::future::ready(Ok(()))).await };
        is_whole(read.await)
    }

    /// Reads all of an object that somebody has put back, or that a wrong setting had hidden. None if it is damaged.
    async fn verify_returned(&self, blob: Blob, listing: &BucketListing) -> io::Result<Option<Blob>> {
        let version = (blob, listing.written_at(&blob.digest));
        let is_damaged = self.activity.damaged_objects.lock().contains(&version);
        if !is_damaged && self.verify_object(blob, 0..blob.size).await? {
            return Ok(Some(blob));
        }
        self.activity.damaged_objects.lock().insert(version);
        Ok(None)
    }

    /// Stops counting on these objects. The next survey of a peer that has a copy uploads it again.
    pub(crate) async fn replace_lost_objects(&self, lost: Vec<Blob>) -> io::Result<()> {
        if lost.is_empty() {
            return Ok(());
        }
        counter!(BAD_COPIES).increment(lost.len() as u64);
        let digests = Vec::from_iter(lost.iter().map(|blob| blob.digest));
        let storage = self.clone();
        let here = blocking(move || {
            storage.recreate_segments(&storage.parts.replica.state(), &lost);
            Ok(Vec::from_iter(lost.into_iter().filter(|blob| storage.has_unlisted_copy(*blob))))
        });
        let here = here.await?;
        tracing::warn!(
            objects = digests.len(),
            on_this_node = here.len(),
            "the bucket has lost or damaged objects"
        );
        // In this order, `forget-lost` never sees these blobs without a copy.
        self.record(AddCopies {
            copies: here.iter().map(|blob| (blob.digest, self.local_place())).collect(),
        })
        .await?;
        self.record(DropObjects { digests }).await?;
        self.replicate_all(here).await;
        Ok(())
    }
}
