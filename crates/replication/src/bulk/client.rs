//! Fetches logs and artifacts from other nodes. Each fetch uses its own link, so a slow reader delays nobody
//! else.

use std::io;
use std::time::Duration;

use async_stream::stream;
use bytes::Bytes;
use domain::NodeId;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use raft_store::replica::SharedReplica;
use storage::blobs::ByteStream;
use transport::{Dialer, PeerName, Protocol};

use super::{BulkRequest, Peers};

/// Maximum HTTP/2 frame size. Each frame wakes the reader, which is costly at the default of 16 KiB.
const FRAME_BYTES: u32 = 256 * 1024;

/// Why a fetch from another node failed. The messages omit the node's name, which the caller adds.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error("it is not a member of the cluster")]
    UnknownNode,
    #[error("it does not have the data")]
    NotFound,
    #[error("not enough disk space")]
    DiskFull,
    #[error(transparent)]
    Unreachable(transport::Error),
    /// Any other failure. Holds the HTTP library's error or the other node's error message.
    #[error("{0}")]
    Broken(String),
    #[error("timed out waiting {} for its answer", common::duration::format(.0.as_millis() as u64))]
    TimedOut(Duration),
}

impl From<FetchError> for io::Error {
    fn from(error: FetchError) -> Self {
        let is_gone = matches!(error, FetchError::NotFound | FetchError::UnknownNode);
        Self::new(if is_gone { io::ErrorKind::NotFound } else { io::ErrorKind::Other }, error)
    }
}

#[derive(Clone)]
pub struct Client {
    dialer: Dialer,
    replica: SharedReplica,
    timeout: Duration,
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
        Self { dialer, replica, timeout }
    }

    async fn request(&self, node: NodeId, wanted: BulkRequest) -> Result<ByteStream, FetchError> {
        let broken = FetchError::Broken;
        let record = self.replica.state().nodes.get(&node).cloned().ok_or(FetchError::UnknownNode)?;
        let peer: PeerName = record.name.as_str().parse().map_err(|_| FetchError::UnknownNode)?;
        let link = self
            .dialer
            .dial(&record.cluster_addr, Protocol::Bulk, Some(&peer), self.timeout)
            .await
            .map_err(FetchError::Unreachable)?;
        let (mut sender, connection) = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .max_frame_size(FRAME_BYTES)
            .keep_alive_interval(self.timeout)
            .keep_alive_timeout(self.timeout)
            .keep_alive_while_idle(true)
            .handshake(TokioIo::new(link.stream))
            .await
            .map_err(|e| broken(e.to_string()))?;
        let mut connection = Box::pin(connection);
        let request = Request::builder()
            .method(wanted.method())
            .uri(format!("http://node{}", wanted.path()))
            .body(Empty::<Bytes>::new())
            .map_err(|e| broken(e.to_string()))?;
        let response = tokio::select! {
            response = tokio::time::timeout(self.timeout, sender.send_request(request)) => {
                response.map_err(|_| FetchError::TimedOut(self.timeout))?
            }
            ended = &mut connection => return Err(broken(format!("the connection ended: {ended:?}"))),
        };
        let response = response.map_err(|e| broken(e.to_string()))?;
        match response.status() {
            StatusCode::OK => {}
            StatusCode::NOT_FOUND => return Err(FetchError::NotFound),
            StatusCode::INSUFFICIENT_STORAGE => return Err(FetchError::DiskFull),
            status => return Err(broken(format!("status {status}"))),
        }
        let mut body = response.into_body();
        // Reading the stream drives the connection. Dropping the stream closes it.
        let bytes = stream! {
            let _open = sender;
            let mut over = false;
            loop {
                let frame = tokio::select! {
                    biased;
                    frame = body.frame() => frame,
                    ended = &mut connection, if !over => {
                        over = true;
                        if let Err(error) = ended {
                            tracing::debug!(%error, "bulk connection failed");
                        }
                        continue;
                    }
                };
                match frame {
                    None => break,
                    Some(Ok(frame)) => if let Ok(data) = frame.into_data() {
                        yield Ok(data);
                    },
                    Some(Err(error)) => {
                        yield Err(io::Error::other(error));
                        break;
                    }
                }
            }
        };
        Ok(bytes.boxed())
    }
}
