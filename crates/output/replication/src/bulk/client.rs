//! Fetches logs and artifacts from other nodes. Each fetch uses its own link, so a slow reader delays nobody
//! else.

use std::io;
use std::time::Duration;

use async_stream::try_stream;
use bytes::Bytes;
use common::error::Cause;
use domain::NodeId;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use raft_store::replica::SharedReplica;
use storage::blobs::ByteStream;
use transport::{Dialer, LinkStream, PeerName, Protocol};

use super::{BulkRequest, Peers, WORKER_PATH, WorkerLinks};

/// Maximum HTTP/2 frame size. Each frame wakes the reader, which is costly at the default of 16 KiB.
const FRAME_BYTES: u32 = 256 * 1024;
/// Far above a stream's window, so that slow readers on a shared link do not stop the others.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

/// Why a fetch from another node failed. The messages omit the node's name, which the caller adds.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error("it is not a member of the cluster")]
    UnknownNode,
    #[error("it has no link to a peer")]
    NotLinked,
    #[error("it does not have the data")]
    NotFound,
    #[error("not enough disk space")]
    DiskFull,
    #[error(transparent)]
    Unreachable(transport::Error),
    /// Any other failure. Holds the HTTP library's error or the other node's error message.
    #[error("{0}")]
    Broken(#[source] Cause),
    #[error("timed out waiting {} for its answer", common::duration::format(.0.as_millis() as u64))]
    TimedOut(Duration),
}

impl FetchError {
    pub fn broken(cause: impl Into<Cause>) -> Self {
        Self::Broken(cause.into())
    }
}

impl From<FetchError> for io::Error {
    fn from(error: FetchError) -> Self {
        let is_gone = matches!(error, FetchError::NotFound | FetchError::UnknownNode);
        Self::new(if is_gone { io::ErrorKind::NotFound } else { io::ErrorKind::Other }, error)
    }
}

impl From<io::Error> for FetchError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Self::NotFound,
            io::ErrorKind::StorageFull => Self::DiskFull,
            _ => Self::broken(error),
        }
    }
}

#[derive(Clone)]
pub struct Client {
    dialer: Dialer,
    replica: SharedReplica,
    timeout: Duration,
    workers: WorkerLinks,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

impl Peers for Client {
    fn fetch(&self, node: NodeId, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>> {
        self.request(node, wanted).boxed()
    }
}

impl Client {
    /// Creates a client. `timeout` applies separately to connecting and to waiting for the response to start.
    #[must_use]
    pub fn new(dialer: Dialer, replica: SharedReplica, timeout: Duration) -> Self {
        Self { dialer, replica, timeout, workers: WorkerLinks::default() }
    }

    /// Reaches the workers that are linked to this node without another link.
    #[must_use]
    pub fn with_workers(self, workers: WorkerLinks) -> Self {
        Self { workers, ..self }
    }

    async fn request(&self, node: NodeId, wanted: BulkRequest) -> Result<ByteStream, FetchError> {
        let state = self.replica.state();
        let (to, prefix) = match state.peer_of(node) {
            Some(peer) => (peer, format!("{WORKER_PATH}{node}")),
            None => (node, String::new()),
        };
        let missing = if to == node { FetchError::UnknownNode } else { FetchError::NotLinked };
        let record = state.nodes.get(&to).cloned().ok_or(missing)?;
        drop(state);
        let peer: PeerName = record.name.as_str().parse().map_err(|_| FetchError::UnknownNode)?;
        if to != node && peer == *self.dialer.name() {
            return self.workers.fetch(node, wanted).await;
        }
        let link = self.dialer.dial(&record.cluster_addr, Protocol::Bulk, Some(&peer), self.timeout).await;
        fetch_below(link.map_err(FetchError::Unreachable)?.stream, &prefix, wanted, self.timeout).await
    }
}

pub(super) type Sender = http2::SendRequest<Empty<Bytes>>;

/// The returned future must be polled for as long as the sender and its responses are in use.
pub(super) async fn handshake(
    link: LinkStream,
    timeout: Duration,
) -> Result<(Sender, BoxFuture<'static, hyper::Result<()>>), FetchError> {
    let (sender, connection) = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .max_frame_size(FRAME_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .keep_alive_interval(timeout)
        .keep_alive_timeout(timeout)
        .keep_alive_while_idle(true)
        .handshake(TokioIo::new(link))
        .await
        .map_err(FetchError::broken)?;
    Ok((sender, connection.boxed()))
}

pub(super) async fn send(
    sender: &mut Sender,
    prefix: &str,
    wanted: BulkRequest,
    timeout: Duration,
) -> Result<ByteStream, FetchError> {
    let request =
        Request::builder().method(wanted.method()).uri(format!("http://node{prefix}{}", wanted.path()));
    let response = sender.send_request(request.body(Empty::new()).map_err(FetchError::broken)?);
    let response = tokio::time::timeout(timeout, response)
        .await
        .map_err(|_| FetchError::TimedOut(timeout))?
        .map_err(FetchError::broken)?;
    match response.status() {
        StatusCode::OK => Ok(response.into_body().into_data_stream().map_err(io::Error::other).boxed()),
        StatusCode::NOT_FOUND => Err(FetchError::NotFound),
        StatusCode::INSUFFICIENT_STORAGE => Err(FetchError::DiskFull),
        StatusCode::BAD_GATEWAY => Err(FetchError::NotLinked),
        status => Err(FetchError::broken(format!("status {status}"))),
    }
}

/// Uses a link for one request.
pub async fn fetch_once(
    link: LinkStream,
    wanted: BulkRequest,
    timeout: Duration,
) -> Result<ByteStream, FetchError> {
    fetch_below(link, "", wanted, timeout).await
}

async fn fetch_below(
    link: LinkStream,
    prefix: &str,
    wanted: BulkRequest,
    timeout: Duration,
) -> Result<ByteStream, FetchError> {
    let (mut sender, mut connection) = handshake(link, timeout).await?;
    let mut body = tokio::select! {
        body = send(&mut sender, prefix, wanted, timeout) => body?,
        ended = &mut connection => return Err(FetchError::broken(format!("the connection ended: {ended:?}"))),
    };
    // Reading the stream drives the connection. Dropping the stream closes it.
    let bytes = try_stream! {
        let _open = sender;
        let mut over = false;
        loop {
            let piece = tokio::select! {
                biased;
                piece = body.next() => piece,
                ended = &mut connection, if !over => {
                    over = true;
                    if let Err(error) = ended {
                        tracing::debug!(%error, "bulk connection failed");
                    }
                    continue;
                }
            };
            let Some(piece) = piece else { break };
            yield piece?;
        }
    };
    Ok(bytes.boxed())
}
