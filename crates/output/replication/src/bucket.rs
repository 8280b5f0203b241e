//! Stores blobs in the bucket as `blobs/SHA256`, with their checksums in `blobs/SHA256.sums`.
//!
//! The object `cluster` names the cluster that may write and delete. Without it, a cluster restored from a backup
//! and the original would each delete the other's blobs as garbage.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::time::{Duration, SystemTime};

use crate::buckets::{Bucket, Object};
use domain::{Blob, Digest, Timestamp};
use futures::{StreamExt, TryStreamExt};
use storage::blobs::{ByteStream, Checksums, damaged_blob_error};
use tokio::io::AsyncReadExt;
use tokio_util::io::StreamReader;
use traced::blocking;

use crate::ClusterStorage;

const FOLDER: &str = "blobs";
const SUMS: &str = ".sums";
const OWNER: &str = "cluster";

fn object_name(blob: Blob) -> String {
    format!("{FOLDER}/{}", hex::encode(blob.digest))
}

fn parse_digest(object: &Object) -> Option<Digest> {
    let name = object.name.strip_prefix(FOLDER)?.strip_prefix('/')?;
    hex::FromHex::from_hex(name.strip_suffix(SUMS).unwrap_or(name)).ok()
}

/// The blobs in a bucket at one moment.
#[derive(Debug, Default)]
pub struct BucketListing(BTreeMap<Digest, ListedBlob>);

#[derive(Debug)]
struct ListedBlob {
    /// None if only its checksums are there.
    size: Option<u64>,
    has_sums: bool,
    /// Of the later of its two objects.
    written_at: SystemTime,
}

impl BucketListing {
    pub async fn read(bucket: &Bucket) -> io::Result<Self> {
        let mut blobs = BTreeMap::new();
        let mut objects = bucket.list(FOLDER);
        while let Some(object) = objects.try_next().await? {
            let Some(digest) = parse_digest(&object) else { continue };
            let unseen = ListedBlob { size: None, has_sums: false, written_at: object.written_at };
            let blob = blobs.entry(digest).or_insert(unseen);
            blob.written_at = blob.written_at.max(object.written_at);
            if object.name.ends_with(SUMS) {
                blob.has_sums = true;
            } else {
                blob.size = Some(object.size);
            }
        }
        Ok(Self(blobs))
    }

    /// Returns whether the blob is there with its size and its checksums.
    #[must_use]
    pub fn has(&self, blob: Blob) -> bool {
        self.0.get(&blob.digest).is_some_and(|listed| {
            listed.size == Some(blob.size) && (listed.has_sums || Checksums::for_single_block(blob).is_some())
        })
    }

    /// Returns the digests of all blobs but those that the state knows to be incomplete.
    #[must_use]
    pub fn whole_blobs(&self, state: &cluster_state::ClusterState) -> std::collections::BTreeSet<Digest> {
        let is_whole = |digest: &Digest| {
            state
                .copies
                .get(digest)
                .is_none_or(|copies| self.has(Blob { digest: *digest, size: copies.size }))
        };
        self.0.keys().copied().filter(is_whole).collect()
    }

    pub(crate) fn written_at(&self, digest: &Digest) -> Option<SystemTime> {
        self.0.get(digest).map(|listed| listed.written_at)
    }
}

impl ClusterStorage {
    pub(crate) fn bucket(&self) -> io::Result<Bucket> {
        self.parts.bucket.get().ok_or_else(|| io::Error::other("storage.bucket is not set on this node"))
    }

    /// Returns the bucket, and claims it for this cluster if it has no owner. Fails if another cluster owns
    /// it.
    async fn claim_bucket(&self) -> io::Result<Bucket> {
        if self.parts.replica.state().is_drill() {
            return Err(io::Error::other("a drill only reads it"));
        }
        let cluster = self.parts.replica.state().cluster.map(|id| id.to_string()).unwrap_or_default();
        let bucket = self.bucket()?;
        match bucket.get(OWNER).await {
            Ok(owner) if owner == cluster => Ok(bucket),
            Ok(_) => Err(io::Error::other(format!(
                "it belongs to another cluster; if that one is gone for good, delete the object `{OWNER}`"
            ))),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                bucket.put(OWNER, cluster.into()).await.map(|()| bucket)
            }
            Err(error) => Err(error),
        }
    }

    /// Copies a blob from this node to the bucket.
    pub(crate) async fn upload(&self, blob: Blob) -> io::Result<()> {
        let bucket = self.claim_bucket().await?;
        let blobs = self.parts.blobs.clone();
        let bytes = self.read_local(blob, 0..blob.size).await?;
        bucket.put_stream(&object_name(blob), blob.size, bytes).await?;
        if Checksums::for_single_block(blob).is_none() {
            let sums = blocking(move || blobs.checksums(blob)).await?;
            bucket.put(&(object_name(blob) + SUMS), sums.encode().into()).await?;
        }
        Ok(())
    }

    async fn sums_in_bucket(&self, blob: Blob) -> io::Result<Checksums> {
        match Checksums::for_single_block(blob) {
            Some(sums) => Ok(sums),
            None => Checksums::decode(blob, &self.bucket()?.get(&(object_name(blob) + SUMS)).await?)
                .ok_or_else(|| damaged_blob_error(blob)),
        }
    }

    pub(crate) async fn read_bucket(&self, blob: Blob, range: Range<u64>) -> io::Result<ByteStream> {
        let sums = self.sums_in_bucket(blob).await?;
        let Some(whole) = sums.blocks_covering(&range).reduce(|first, last| first.start..last.end) else {
            return Ok(futures::stream::empty().boxed());
        };
        let mut reader = StreamReader::new(self.bucket()?.get_range(&object_name(blob), whole).await?);
        let verified = async_stream::try_stream! {
            for block in sums.blocks_covering(&range) {
                let length = block.end - block.start;
                let mut bytes = Vec::with_capacity(length as usize);
                (&mut reader).take(length).read_to_end(&mut bytes).await?;
                yield sums.verify(block.start, bytes.into(), &range)?;
            }
        };
        Ok(verified.boxed())
    }

    /// Checks that this cluster can rely on the bucket for a blob.
    pub(crate) async fn check_bucket(&self, blob: Blob) -> io::Result<()> {
        self.claim_bucket().await?;
        self.check_object(blob).await
    }

    /// Checks that the bucket has a blob, without reading it.
    pub(crate) async fn check_object(&self, blob: Blob) -> io::Result<()> {
        self.sums_in_bucket(blob).await?;
        let object = self.bucket()?.head(&object_name(blob)).await?;
        if object.size == blob.size { Ok(()) } else { Err(damaged_blob_error(blob)) }
    }

    /// Deletes the listed blobs that may go and are older than `min_age`. Returns the number of deleted objects.
    pub async fn collect_bucket(
        &self,
        listing: &BucketListing,
        min_age: Duration,
        now: Timestamp,
    ) -> io::Result<u64> {
        let bucket = self.claim_bucket().await?;
        let replica = &self.parts.replica;
        let is_garbage = |digest: &Digest, written_at: SystemTime| {
            written_at.elapsed().is_ok_and(|age| {
                let written_at = Timestamp(now.0.saturating_sub(age.as_millis() as u64));
                age >= min_age && replica.state().may_delete_object(digest, written_at, now)
            })
        };
        let mut deleted = 0;
        for (digest, listed) in &listing.0 {
            if !is_garbage(digest, listed.written_at) {
                continue;
            }
            let name = object_name(Blob { digest: *digest, size: 0 });
            let sums = listed.has_sums.then(|| format!("{name}{SUMS}"));
            for name in listed.size.map(|_| name).into_iter().chain(sums) {
                // Check again with fresh data: a job may have uploaded the same blob since the bucket was listed.
                replica.current().await.map_err(io::Error::other)?;
                if is_garbage(digest, bucket.head(&name).await?.written_at) {
                    bucket.delete(&name).await?;
                    deleted += 1;
                }
            }
        }
        Ok(deleted)
    }
}
