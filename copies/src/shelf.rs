//! Answers what other nodes ask of this node's storage.

use std::io;

use bytes::Bytes;
use domain::{Blob, Digest, NodeId};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use storage::blobs::{ByteStream, Source, blocking};

use crate::ClusterStorage;
use crate::bulk::{COPIED, FetchError, Shelf, Wanted};

/// Copies leave this many times the reserve free on top of it. At the reserve itself, the node takes no new work.
const HEADROOM: u64 = 3;

impl Shelf for ClusterStorage {
    fn serve(&self, wanted: Wanted) -> BoxFuture<'_, Result<ByteStream, FetchError>> {
        async move {
            let served = match wanted {
                Wanted::Log(request) => self.serve_log(request).await,
                Wanted::Whole { digest } => self.serve_whole(digest).await,
                Wanted::Range { blob, start, end } => self.read_here(blob, start..end).await,
                Wanted::Copy { blob, from } => self.take_copy(blob, from).await,
            };
            served.map_err(|error| match error.kind() {
                io::ErrorKind::NotFound => FetchError::NotThere,
                io::ErrorKind::StorageFull => FetchError::NoRoom,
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
            blobs.check_room(blobs.reserve().saturating_mul(HEADROOM).saturating_add(blob.size))
        })
        .await?;
        let result = async move {
            let fetched = storage.fetch(blob, Some(from)).await;
            Ok(fetched.map_or_else(|error| error.to_string().into(), |()| Bytes::from(COPIED)))
        };
        Ok(result.into_stream().boxed())
    }
}
