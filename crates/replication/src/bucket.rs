//! Stores blobs in the bucket as `blobs/SHA256`, with their checksums in `blobs/SHA256.sums`.
//!
//! The object `cluster` names the cluster that may write and delete. Without it, a cluster restored from a backup
//! and the original would each delete the other's blobs as garbage.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::time::Duration;

use crate::buckets::{Bucket, Object};
use domain::{Blob, Digest};
use futures::{StreamExt, TryStreamExt};
use storage::blobs::{ByteStream, Checksums, damaged_blob_error};
use storage::traced::blocking;
use tokio::io::AsyncReadExt;
use tokio_util::io::StreamReader;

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

impl ClusterStorage {
    fn bucket(&self) -> io::Result<&Bucket> {
        self.parts.bucket.as_ref().ok_or_else(|| io::Error::other("storage.bucket is not set on this node"))
    }

    /// Returns the bucket, and claims it for this cluster if it has no owner. Fails if another cluster owns
    /// it.
    async fn claim_bucket(&self) -> io::Result<&Bucket> {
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
        let (bucket, blobs) = (self.claim_bucket().await?, self.parts.blobs.clone());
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

    /// Checks that the bucket has a blob, without reading it.
    pub(crate) async fn check_bucket(&self, blob: Blob) -> io::Result<()> {
        self.sums_in_bucket(blob).await?;
        let object = self.claim_bucket().await?.head(&object_name(blob)).await?;
        if object.size == blob.size { Ok(()) } else { Err(damaged_blob_error(blob)) }
    }

    /// Deletes the bucket's unreferenced blobs that are older than `min_age`. Returns the number of deleted
    /// objects.
    pub async fn collect_bucket(&self, min_age: Duration) -> io::Result<u64> {
        let (bucket, replica) = (self.claim_bucket().await?, &self.parts.replica);
        let is_garbage = |object: &Object| {
            object.written_at.elapsed().is_ok_and(|age| age >= min_age)
                && parse_digest(object).is_some_and(|digest| !replica.state().copies.contains(&digest))
        };
        let (mut objects, mut deleted) = (bucket.list(FOLDER), 0);
        while let Some(object) = objects.try_next().await? {
            if !is_garbage(&object) {
                continue;
            }
            // Check again with fresh data: a job may have uploaded the same blob since the bucket was listed.
            replica.current().await.map_err(io::Error::other)?;
            if is_garbage(&bucket.head(&object.name).await?) {
                bucket.delete(&object.name).await?;
                deleted += 1;
            }
        }
        Ok(deleted)
    }
}
