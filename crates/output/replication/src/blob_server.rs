//! Handles other nodes' requests to read logs and blobs, and to store blob copies.

use std::io;

use bytes::Bytes;
use domain::{Blob, NodeId};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use storage::blobs::ByteStream;
use traced::blocking;

use crate::ClusterStorage;
use crate::bulk::{BulkRequest, BulkService, COPIED, FetchError};

/// A node accepts a blob copy only if this many times its disk reserve stays free, in addition to the reserve
/// itself. A node stops taking jobs when only the reserve is left.
const HEADROOM_FACTOR: u64 = 3;

impl BulkService for ClusterStorage {
    fn serve(&self, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>> {
        async move {
            let served = match wanted {
                BulkRequest::Log(request) => self.serve_log(request).await,
                BulkRequest::Range { blob, start, end } => self.read_local(blob, start..end).await,
                BulkRequest::Move { blob, .. } if !self.activity.disk.lock().reserve(blob.size) => {
                    Err(io::ErrorKind::StorageFull.into())
                }
                BulkRequest::Copy { blob, from } | BulkRequest::Move { blob, from } => {
                    self.accept_blob_copy(blob, from).await
                }
                // The actors answer this before it gets here.
                BulkRequest::Shell { .. } => Err(io::ErrorKind::NotFound.into()),
            };
            Ok(served?)
        }
        .boxed()
    }
}

impl ClusterStorage {
    /// Fetches and stores a copy of a blob from the node `from`. Fails immediately if the disk is too full.
    /// Otherwise returns a stream that yields the result once the transfer has ended.
    async fn accept_blob_copy(&self, blob: Blob, from: NodeId) -> io::Result<ByteStream> {
        let blobs = self.parts.blobs.clone();
        let storage = self.clone();
        blocking(move || {
            blobs.check_free_space(blobs.reserve().saturating_mul(HEADROOM_FACTOR).saturating_add(blob.size))
        })
        .await?;
        let result = async move {
            let fetched = storage.fetch(blob, Some(from)).await;
            Ok(fetched.map_or_else(|error| error.to_string().into(), |()| Bytes::from(COPIED)))
        };
        Ok(result.into_stream().boxed())
    }
}
