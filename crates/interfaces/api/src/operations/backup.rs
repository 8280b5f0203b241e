//! Streams a backup of the running cluster, and lists the scheduled ones.

use std::io::{self, BufWriter, Write};
use std::sync::Arc;

use bytes::Bytes;
use domain::{Capability, LogIndex};
use futures::StreamExt;
use raft_store::backup::CapturedState;
use replication::ClusterStorage;
use state_machine::{RecordAction, RecordBackup};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use warp::http::header;

use crate::call::Call;
use crate::dto::BackupFolderView;
use crate::endpoint::{RawResponse, endpoint};
use crate::page::Page;
use crate::problem::{Code, OrProblem as _, Problem};
use crate::response::set_header;
use crate::services::Api;
use crate::{archive, response};
pub use api_model::operations::backup::{ListBackups, TakeBackup};

/// Maximum number of chunks buffered for the client. This bounds the memory that a backup uses.
const MAX_PENDING_CHUNKS: usize = 8;
const CHUNK_BYTES: usize = 256 * 1024;

endpoint!(ListBackups => list_backups);

async fn list_backups(call: &Call<'_, ListBackups>) -> Result<Page<BackupFolderView>, Problem> {
    Ok(Page::complete(call.queries().backup_views()))
}

endpoint!(TakeBackup => take_backup);

async fn take_backup(call: &Call<'_, TakeBackup>) -> Result<RawResponse, Problem> {
    let blobs = call.params().blobs.is_true()?;
    let target = if blobs { "with blobs" } else { "" }.to_owned();
    match super::audit::record(
        call.api,
        call.caller,
        RecordAction { action: "backup".to_owned(), target, repo: None, refusal: None },
    )
    .await
    {
        Err(problem) if problem.code != Code::NoSpace => {
            return Err(Problem::new(Code::Unavailable, problem.detail));
        }
        // A full disk must not prevent a backup, which is then needed most.
        _ => {}
    }
    call.api.store.linearizable().await.or_problem()?;
    let snapshot = call.api.store.capture_for_backup();
    let (sender, chunks) = mpsc::channel(MAX_PENDING_CHUNKS);
    let writer = ChunkWriter { to: sender.clone(), stop: call.api.shutdown.clone() };
    let api = Arc::clone(call.api);
    let span = tracing::Span::current();
    call.api.tasks.spawn_blocking(move || {
        let _entered = span.enter();
        if let Err(error) = write(&snapshot, &api.storage, blobs, writer) {
            tracing::warn!(%error, "a backup failed before it was complete");
            // Tell the client that the backup is incomplete. If the channel is full, the client still notices
            // that the end of the file is missing.
            drop(sender.try_send(Err(error)));
        } else {
            let index = Some(snapshot.about().index)
                .filter(|_| !blobs && snapshot.state().release.has(Capability::BackupsKeepBlobs));
            Handle::current().block_on(api.shutdown.run_until_cancelled(record_backup(&api, index)));
        }
    });
    let mut response = response::stream(ReceiverStream::new(chunks).boxed(), "application/octet-stream");
    set_header(&mut response, header::CONTENT_DISPOSITION, "attachment");
    Ok(RawResponse(response))
}

/// Records the backup for `troupe health`, and so that its blobs stay. The backup is valid even if this fails.
async fn record_backup(api: &Api, index: Option<LogIndex>) {
    if let Err(error) =
        api.store.propose(RecordBackup { node: api.storage.parts().node, index: index.into() }.into()).await
    {
        tracing::info!(%error, "failed to record the time of a backup");
    }
}

fn write(
    snapshot: &CapturedState,
    storage: &ClusterStorage,
    has_blobs: bool,
    to: ChunkWriter,
) -> io::Result<()> {
    let mut writer = snapshot.write(BufWriter::with_capacity(CHUNK_BYTES, to))?;
    if has_blobs {
        archive::pack(snapshot.state(), storage, &mut writer)?;
    } else if let missing @ [_, ..] = &archive::pack_old_runs(snapshot.state(), storage, &mut writer)?[..] {
        archive::write_missing(&mut writer, missing)?;
    }
    writer.end()
}

/// Forwards written bytes to the response stream. Writes fail once the client disconnects or the node stops.
struct ChunkWriter {
    to: mpsc::Sender<io::Result<Bytes>>,
    stop: CancellationToken,
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = Bytes::copy_from_slice(bytes);
        let sent = Handle::current().block_on(self.stop.run_until_cancelled(self.to.send(Ok(chunk))));
        if matches!(sent, Some(Ok(()))) { Ok(bytes.len()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
