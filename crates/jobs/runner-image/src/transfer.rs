//! Moves an image between Docker and a blob.

use std::io;

use containers::runner_images::ImageBuilder;
use domain::Blob;
use futures::{StreamExt as _, TryStreamExt as _};
use replication::ClusterStorage;
use tokio_util::io::{ReaderStream, StreamReader, SyncIoBridge};
use traced::blocking;

use crate::Error;

/// The fastest level. An image has gigabytes, and jobs on other nodes wait for it.
const COMPRESSION_LEVEL: i32 = 1;
const PIPE_BYTES: usize = 1 << 20;

pub(crate) async fn save(
    builder: &dyn ImageBuilder,
    storage: &ClusterStorage,
    tag: &str,
) -> Result<Blob, Error> {
    let archive = SyncIoBridge::new(StreamReader::new(builder.save(tag)?.map_err(io::Error::other)));
    let blobs = storage.parts().blobs.clone();
    let stored = blocking(move || blobs.put(zstd::stream::read::Encoder::new(archive, COMPRESSION_LEVEL)?));
    stored.await.map_err(Error::storage("store the image for other nodes"))
}

pub(crate) async fn load(
    builder: &dyn ImageBuilder,
    storage: &ClusterStorage,
    tag: &str,
    blob: Blob,
) -> Result<(), Error> {
    let file = storage.fetch_and_open(blob).await.map_err(Error::storage("fetch the image"))?;
    // Not every engine reads zstd.
    let (reader, writer) = tokio::io::duplex(PIPE_BYTES);
    let writer = SyncIoBridge::new(writer);
    let unpack = blocking(move || zstd::stream::copy_decode(file, writer));
    let archive = ReaderStream::with_capacity(reader, PIPE_BYTES).boxed();
    let (loaded, unpacked) = tokio::join!(builder.load(tag, archive), unpack);
    loaded?;
    unpacked.map_err(Error::storage("unpack the image"))
}
