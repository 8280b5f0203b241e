//! Answers what other nodes ask of this node's storage.

use std::io;

use bytes::Bytes;
use domain::{Blob, Digest, NodeId};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use storage::blobs::{ByteStream, Source};
use storage::traced::blocking;

use crate::ClusterStorage;
use crate::bulk::{BulkRequest, BulkService, COPIED, FetchError};

/// A node accepts a copy only if this multiple of the reserve stays free above the reserve, where it stops taking
/// work.
const HEADROOM: u64 = 3;

impl BulkService for ClusterStorage {
    fn serve(&self, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>> {
        async move {
            let served = match wanted {
                BulkRequest::Log(request) => self.serve_log(request).await,
                BulkRequest::Whole { digest } => self.serve_whole(digest).await,
                BulkRequest::Range { blob, start, end } => self.read_local(blob, start..end).await,
                BulkRequest::Copy { blob, from } => self.take_copy(blob, from).await,
            };
            served.map_err(|error| match error.kind() {
                io::ErrorKind::NotFound => FetchError::NotFound,
                io::ErrorKind::StorageFull => FetchError::DiskFull,
                _ => FetchError::Broken(error.to_string()),
            })
        }
        .boxed()
    }
}

impl ClusterStorage {
    async fn serve_whole(&self, digest: Digest) -> io::Result<ByteStream> {
        let size = tokio::fs::metadata(self.parts.blobs.path(&digest)).await?.len();
        self.parts.blobs.read(Blob { digest, size }, 0..size).await
    }

    /// Refuses at once if there is no room. Otherwise the result follows when the copy is made.
    async fn take_copy(&self, blob: Blob, from: NodeId) -> io::Result<ByteStream> {
        let (blobs, storage) = (self.parts.blobs.clone(), self.clone());
        blocking(move || {
            blobs.check_free_space(blobs.reserve().saturating_mul(HEADROOM).saturating_add(blob.size))
        })
        .await?;
        let result = async move {
            let fetched = storage.fetch(blob, Some(from)).await;
            Ok(fetched.map_or_else(|error| error.to_string().into(), |()| Bytes::from(COPIED)))
        };
        Ok(result.into_stream().boxed())
    }
}
