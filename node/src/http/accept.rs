//! The accept loop of the HTTP port and the metrics port. It adds what warp lacks: total and per-address connection limits,
//! handshake and header timeouts, and graceful shutdown.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use common::tasks::{Task, TaskBoard};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use transport::{HttpsCertificate, Link};

use super::forward::Forwarder;
use super::slots::{ConnectionCounts, ConnectionSlot};
use super::{MetricsPage, Routes, protocols, tls};
use crate::config;

/// Who answers the requests.
#[derive(Clone)]
pub enum Destination {
    Here(Routes),
    Peer(Arc<Forwarder>),
    Metrics(MetricsPage),
}

impl Destination {
    fn port_name(&self) -> &'static str {
        match self {
            Self::Here(_) | Self::Peer(_) => "HTTP port",
            Self::Metrics(_) => "metrics port",
        }
    }
}

/// Returns what serves the connections that workers pass on. They have the same limits as the others, once more.
pub fn serve_links(
    limits: &config::Http,
    routes: Routes,
    shutdown: CancellationToken,
) -> Box<dyn Fn(Link) -> BoxFuture<'static, ()> + Send + Sync> {
    let open = Arc::new(ConnectionCounts::new(limits));
    let timeout = Duration::from_millis(limits.header_timeout_ms);
    Box::new(move |Link { stream, remote, .. }| match open.try_reserve(remote.ip()) {
        Some(slot) => {
            let evicted = slot.client.evicted.clone();
            let served =
                protocols::serve(stream, remote, slot, routes.clone(), timeout, shutdown.child_token());
            Box::pin(evicted.run_until_cancelled_owned(served).map(drop))
        }
        None => Box::pin(async { metrics::counter!(crate::telemetry::HTTP_REFUSED).increment(1) }),
    })
}

/// Accepts connections until `shutdown`, using HTTPS if there is a certificate. After `shutdown`, waits up to
/// `grace` for in-flight requests.
pub async fn serve(
    listener: TcpListener,
    certificate: Option<HttpsCertificate>,
    limits: config::Http,
    to: Destination,
    shutdown: CancellationToken,
    grace: Duration,
    board: TaskBoard,
) {
    let open = Arc::new(ConnectionCounts::new(&limits));
    let tasks = TaskTracker::new();
    let timeout = Duration::from_millis(limits.header_timeout_ms);
    loop {
        let accepted = tokio::select! {
            () = shutdown.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        board.record_for(Task::Listeners, to.port_name(), &accepted);
        match accepted {
            Ok((stream, remote)) => match open.try_reserve(remote.ip()) {
                Some(slot) => {
                    let evicted = slot.client.evicted.clone();
                    let connection = Connection {
                        remote,
                        timeout,
                        to: to.clone(),
                        // With one token for all, connections would contend for its lock.
                        shutdown: shutdown.child_token(),
                        slot,
                    };
                    tasks.spawn(
                        evicted.run_until_cancelled_owned(connection.run(stream, certificate.clone())),
                    );
                }
                None => {
                    metrics::counter!(crate::telemetry::HTTP_REFUSED).increment(1);
                    drop(stream);
                }
            },
            Err(_) => {
                // The process has probably run out of file descriptors. Wait for connections to close.
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
    tasks.close();
    if tokio::time::timeout(grace, tasks.wait()).await.is_err() {
        tracing::info!("HTTP connections were still open when the server stopped");
    }
}

struct Connection {
    remote: SocketAddr,
    /// Timeout for the TLS handshake, and for reading each request's headers.
    timeout: Duration,
    to: Destination,
    shutdown: CancellationToken,
    slot: ConnectionSlot,
}

impl Connection {
    async fn run(self, stream: TcpStream, certificate: Option<HttpsCertificate>) {
        // Disable Nagle's algorithm, which would delay the small writes of event and log streams. Ignore
        // errors: if the connection is already closed, serving it reports that.
        drop(stream.set_nodelay(true));
        let Some(certificate) = certificate else { return self.serve(stream).await };
        let handshake = tokio::time::timeout(self.timeout, tls::accept(stream, &certificate));
        let secured = self.shutdown.run_until_cancelled(async { handshake.await? }).await;
        match secured {
            Some(Ok(stream)) => self.serve(stream).await,
            Some(Err(error)) => tracing::debug!(%error, remote = %self.remote, "a TLS handshake failed"),
            None => {}
        }
    }

    async fn serve(self, stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) {
        match self.to {
            Destination::Here(routes) => {
                protocols::serve(stream, self.remote, self.slot, routes, self.timeout, self.shutdown).await
            }
            Destination::Metrics(page) => {
                protocols::serve(stream, self.remote, self.slot, page, self.timeout, self.shutdown).await
            }
            Destination::Peer(forwarder) => {
                // Only the peer sees the requests, and can tell a slow client from a long answer.
                let _answering = self.slot.client.begin_answer();
                if let Some(Err(error)) =
                    self.shutdown.run_until_cancelled(Box::pin(forwarder.serve(stream, self.timeout))).await
                {
                    tracing::debug!(%error, remote = %self.remote, "an HTTP connection failed");
                }
            }
        }
    }
}
