//! Stores objects in S3, Google Cloud Storage or Azure.

mod connect;
mod download;

use std::error::Error;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use common::error::ErrorMessage;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, PutPayload, WriteMultipart};

pub use connect::InvalidBucket;
use download::Download;

/// Part size for multipart uploads. S3 requires at least 5 MiB per part, and at most `MAX_PARTS` parts.
const PART_BYTES: u64 = 5 << 20;
const MAX_PARTS: u64 = 10_000;
/// Maximum number of parts of one upload that are sent concurrently.
const PARTS_AT_ONCE: usize = 2;

type ByteStream = BoxStream<'static, io::Result<Bytes>>;

/// A folder in a bucket. Reading a missing object fails with the error kind `NotFound`.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Object {
    pub name: String,
    pub size: u64,
    /// When the object was last modified, by the object store's clock.
    pub written_at: SystemTime,
}

impl From<ObjectMeta> for Object {
    fn from(meta: ObjectMeta) -> Self {
        Self { name: meta.location.into(), size: meta.size, written_at: meta.last_modified.into() }
    }
}

impl Bucket {
    /// Creates an in-memory bucket for tests. Clones share its objects.
    #[must_use]
    pub fn in_memory() -> Self {
        Self { store: Arc::new(object_store::memory::InMemory::new()) }
    }

    pub async fn put(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        self.store.put(&name.into(), bytes.into()).await.map_err(failure)?;
        Ok(())
    }

    /// Stores `size` bytes with bounded memory. Stores nothing if the stream fails.
    pub async fn put_stream(&self, name: &str, size: u64, mut bytes: ByteStream) -> io::Result<()> {
        if size <= PART_BYTES {
            let pieces: Vec<_> = bytes.try_collect().await?;
            self.store.put(&name.into(), PutPayload::from_iter(pieces)).await.map_err(failure)?;
            return Ok(());
        }
        let part = PART_BYTES.max(size.div_ceil(MAX_PARTS)) as usize;
        let upload = self.store.put_multipart(&name.into()).await.map_err(failure)?;
        let mut upload = WriteMultipart::new_with_chunk_size(upload, part);
        let sent = async {
            while let Some(piece) = bytes.try_next().await? {
                upload.wait_for_capacity(PARTS_AT_ONCE).await.map_err(failure)?;
                upload.put(piece);
            }
            Ok(())
        };
        if let Err(error) = sent.await {
            // Ignore a failure of the abort, because the original error is more useful.
            drop(upload.abort().await);
            return Err(error);
        }
        upload.finish().await.map_err(failure)?;
        Ok(())
    }

    /// Reads a small object into memory.
    pub async fn get(&self, name: &str) -> io::Result<Bytes> {
        self.store.get(&name.into()).await.map_err(failure)?.bytes().await.map_err(failure)
    }

    /// Streams a non-empty byte range of an object. The object must not change during the download.
    pub async fn get_range(&self, name: &str, range: Range<u64>) -> io::Result<ByteStream> {
        let download = Download::start(Arc::clone(&self.store), name.into(), range).await.map_err(failure)?;
        Ok(futures::stream::try_unfold(download, Download::next).map_err(failure).boxed())
    }

    pub async fn head(&self, name: &str) -> io::Result<Object> {
        Ok(self.store.head(&name.into()).await.map_err(failure)?.into())
    }

    #[must_use]
    pub fn list(&self, folder: &str) -> BoxStream<'static, io::Result<Object>> {
        self.store.list(Some(&Path::from(folder))).map_ok(Object::from).map_err(failure).boxed()
    }

    /// Deletes an object. A missing object is not an error.
    pub async fn delete(&self, name: &str) -> io::Result<()> {
        match self.store.delete(&name.into()).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(failure(error)),
        }
    }
}

fn failure(error: object_store::Error) -> io::Error {
    let kind = match error {
        object_store::Error::NotFound { .. } => io::ErrorKind::NotFound,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, ErrorMessage::new(describe(&error), error))
}

/// Formats an error with its root cause, such as a refused connection, which `object_store` omits.
fn describe(error: &object_store::Error) -> String {
    let cause = std::iter::successors(error.source(), |cause| (*cause).source()).last();
    let message = error.to_string();
    let cause = cause.map(ToString::to_string).unwrap_or_default();
    if message.contains(&cause) { message } else { format!("{message}: {cause}") }
}
