//! Carries an interactive shell between two nodes: the one that the person is connected to, and the one that
//! runs the job.
//!
//! Output takes a bulk link of its own, which has flow control and ends the shell when it breaks. On that
//! link, each event is a frame: its length in four bytes, and then its encoding. Input takes the gateway, so
//! that a keystroke needs no new connection.

use std::sync::Arc;

pub use attempt::shells::{InputResult, MAX_INPUT_BYTES, ShellEvent, ShellInput};
use attempt::work::Work;
use domain::{AttemptId, NodeId, ShellId};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use replication::ClusterStorage;
use replication::bulk::{BulkRequest, BulkService, FetchError, WorkerLinks};
use storage::blobs::ByteStream;
use tokio_util::codec::LengthDelimitedCodec;
use tokio_util::io::StreamReader;

use crate::gateway::{Answer, CallError, Gateway, Request};
use crate::runner::Runners;

/// Room for one chunk of output and its encoding.
const MAX_EVENT_BYTES: usize = 128 * 1024;

/// Serves this node's shells to other nodes, and everything else from its storage.
pub struct ShellsAndStorage {
    pub work: Arc<dyn Work>,
    pub storage: ClusterStorage,
    pub workers: WorkerLinks,
}

impl BulkService for ShellsAndStorage {
    fn ask_worker(
        &self,
        worker: NodeId,
        wanted: BulkRequest,
    ) -> BoxFuture<'_, Result<ByteStream, FetchError>> {
        self.workers.fetch(worker, wanted).boxed()
    }

    fn serve(&self, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>> {
        let BulkRequest::Shell { attempt, id } = wanted else { return self.storage.serve(wanted) };

        let frames = self.work.open_shell(attempt, id).map(|event| {
            let body = codec::encode(&event).map_err(std::io::Error::other)?;
            let length = (body.len() as u32).to_be_bytes();
            Ok([length.as_slice(), &body].concat().into())
        });
        std::future::ready(Ok(frames.boxed())).boxed()
    }
}

/// Opens a shell on the node that runs its attempt. The stream may end without a last event if that node is
/// lost. Dropping it hangs the shell up.
///
/// # Errors
/// Fails if that node cannot be reached.
pub async fn open(
    runners: &Runners,
    storage: &ClusterStorage,
    node: NodeId,
    attempt: AttemptId,
    id: ShellId,
) -> Result<BoxStream<'static, ShellEvent>, FetchError> {
    if node == storage.parts().node {
        return Ok(runners.work().open_shell(attempt, id));
    }

    let bytes = storage.parts().peers.fetch(node, BulkRequest::Shell { attempt, id }).await?;
    let frames =
        LengthDelimitedCodec::builder().max_frame_length(MAX_EVENT_BYTES).new_read(StreamReader::new(bytes));

    let events = frames.map(|frame| {
        let frame = frame.map_err(|error| format!("lost the connection to the job's node: {error}"))?;
        codec::decode(&frame, MAX_EVENT_BYTES).map_err(|error| format!("cannot read the job's node: {error}"))
    });
    Ok(events.map(|event| event.unwrap_or_else(ShellEvent::Failed)).boxed())
}

/// Passes input to a shell on `node`. Safe to repeat.
///
/// # Errors
/// Fails if that node does not answer.
pub async fn write(
    gateway: &Gateway,
    node: NodeId,
    id: ShellId,
    input: ShellInput,
) -> Result<InputResult, CallError> {
    // A worker can be reached only through its peer.
    let (receiver, request) = match gateway.peer_of(node) {
        Some(peer) => (peer, Request::WriteToWorkerShell { worker: node, id, input }),
        None => (node, Request::WriteToShell { id, input }),
    };

    match gateway.call(receiver, request).await? {
        Answer::ShellInput(result) => Ok(result),
        other => Err(CallError::Envelope { node, why: format!("unexpected answer {other:?}") }),
    }
}
