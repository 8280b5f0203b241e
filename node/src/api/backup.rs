//! Streams a backup of the running cluster.

use std::io::{self, BufWriter, Write};
use std::sync::Arc;

use bytes::Bytes;
use copies::ClusterStorage;
use domain::RecordBackup;
use raft_store::backup::Taken;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use warp::Reply as _;
use warp::http::{HeaderValue, header};

use super::request::Request;
use super::routes::Api;
use super::{Answer, now};
use crate::backup;

/// At most this many pieces wait for the reader, each of `PIECE` bytes. This bounds the memory of a backup.
const WAITING: usize = 8;
const PIECE: usize = 256 * 1024;

/// The backup includes everything that was acknowledged before the request. With `blobs`, logs, artifacts and
/// caches follow.
pub(super) async fn take(api: &Arc<Api>, request: &Request) -> Answer {
    let blobs = request.param::<bool>("blobs")?.unwrap_or(false);
    api.store.linearizable().await?;
    let taken = Taken::of(&api.store, now());
    let storage = blobs.then(|| api.storage.clone());
    let (sender, pieces) = mpsc::channel(WAITING);
    let pieces_to = Pieces { to: sender.clone(), stop: api.shutdown.clone() };
    let (api, tasks) = (Arc::clone(api), &api.tasks);
    tasks.spawn_blocking(move || {
        if let Err(error) = write(&taken, storage.as_ref(), pieces_to) {
            tracing::warn!(%error, "a backup failed before it was complete");
            // Tell the reader that the backup is incomplete. Even without this error, it would notice the
            // missing end of the file.
            drop(sender.try_send(Err(error)));
        } else {
            Handle::current().block_on(api.shutdown.run_until_cancelled(record(&api)));
        }
    });
    let mut response = warp::reply::stream(ReceiverStream::new(pieces)).into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(header::CONTENT_DISPOSITION, HeaderValue::from_static("attachment"));
    Ok(response)
}

/// Records the backup for `troupe health`. It is usable even if this fails.
async fn record(api: &Api) {
    if let Err(error) = api.store.propose(RecordBackup { node: api.storage.parts().node }.into()).await {
        tracing::info!(%error, "failed to record the time of a backup");
    }
}

fn write(taken: &Taken, storage: Option<&ClusterStorage>, to: Pieces) -> io::Result<()> {
    let mut writer = taken.write(BufWriter::with_capacity(PIECE, to))?;
    if let Some(storage) = storage {
        backup::pack(taken.state(), storage, &mut writer)?;
    }
    writer.end()
}

/// Passes what is written on to the client, until the node stops.
struct Pieces {
    to: mpsc::Sender<io::Result<Bytes>>,
    stop: CancellationToken,
}

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = Bytes::copy_from_slice(bytes);
        let sent = Handle::current().block_on(self.stop.run_until_cancelled(self.to.send(Ok(piece))));
        if matches!(sent, Some(Ok(()))) { Ok(bytes.len()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
