//! The accept loop of the HTTP port and the metrics port. It adds what warp lacks: total and per-address connection limits,
//! handshake and header timeouts, and graceful shutdown.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use api::request::Channel;
use common::tasks::{Task, TaskBoard};
use futures::FutureExt;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use transport::Link;
use workers::ServeHttp;
use workers::protocol::Purpose;

use super::forward::Forwarder;
use super::slots::{ConnectionCounts, ConnectionSlot};
use super::tls::Certificate;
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
    certificate: Option<Certificate>,
    routes: Routes,
    shutdown: CancellationToken,
) -> ServeHttp {
    let open = Arc::new(ConnectionCounts::new(limits));
    let timeout = Duration::from_millis(limits.header_timeout_ms);
    Box::new(move |Link { stream, remote, .. }, purpose| match open.try_reserve(remote.ip()) {
        Some(slot) => {
            let evicted = slot.client.evicted.clone();
            let connection = Connection {
                remote,
                plain: if *purpose == Purpose::Http { Channel::Trusted } else { Channel::Exposed },
                timeout,
                to: Destination::Here(routes.clone()),
                shutdown: shutdown.child_token(),
                slot,
            };
            Box::pin(evicted.run_until_cancelled_owned(connection.run(stream, certificate.clone())).map(drop))
        }
        None => Box::pin(async { metrics::counter!(crate::telemetry::HTTP_REFUSED).increment(1) }),
    })
}

/// Accepts connections until `shutdown`. With a certificate, each client chooses between HTTP and HTTPS. After
/// `shutdown`, waits up to `grace` for in-flight requests.
pub async fn serve(
    listener: TcpListener,
    certificate: Option<Certificate>,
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
                    // Disable Nagle's algorithm, which would delay the small writes of event and log streams. Ignore
                    // errors: if the connection is already closed, serving it reports that.
                    drop(stream.set_nodelay(true));
                    let judge = |local: SocketAddr| limits.plain_channel(remote.ip(), local.ip());
                    let connection = Connection {
                        remote,
                        plain: stream.local_addr().map_or(Channel::Exposed, judge),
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
    /// What the connection counts as if it has no TLS.
    plain: Channel,
    /// Timeout for the first byte, for the TLS handshake, and for reading each request's headers.
    timeout: Duration,
    to: Destination,
    shutdown: CancellationToken,
    slot: ConnectionSlot,
}

impl Connection {
    async fn run(self, stream: impl Stream, certificate: Option<Certificate>) {
        let Some((stream, is_tls)) = self.in_time(tls::detect(stream)).await else { return };
        let plain = self.plain;
        match (is_tls, certificate) {
            (true, Some(certificate)) => {
                if let Some(stream) = self.in_time(Box::pin(certificate.accept(stream))).await {
                    Box::pin(self.serve(stream, Channel::Https)).await;
                }
            }
            // A worker leaves the handshake to its peer.
            (true, None) => self.serve(stream, Channel::Exposed).await,
            (false, _) => self.serve(stream, plain).await,
        }
    }

    async fn in_time<T>(&self, step: impl Future<Output = io::Result<T>>) -> Option<T> {
        let step = async { tokio::time::timeout(self.timeout, step).await? };
        let outcome = self.shutdown.run_until_cancelled(step).await?;
        outcome
            .inspect_err(|error| tracing::debug!(%error, remote = %self.remote, "a connection did not begin"))
            .ok()
    }

    async fn serve(self, stream: impl Stream, channel: Channel) {
        match self.to {
            Destination::Here(routes) => {
                let routes = routes.over(channel);
                protocols::serve(stream, self.remote, self.slot, routes, self.timeout, self.shutdown).await
            }
            Destination::Metrics(page) => {
                protocols::serve(stream, self.remote, self.slot, page, self.timeout, self.shutdown).await
            }
            Destination::Peer(forwarder) => {
                // Only the peer sees the requests, and can tell a slow client from a long answer.
                let _answering = self.slot.client.begin_answer();
                let served = Box::pin(forwarder.serve(stream, channel, self.timeout));
                if let Some(Err(error)) = self.shutdown.run_until_cancelled(served).await {
                    tracing::debug!(%error, remote = %self.remote, "an HTTP connection failed");
                }
            }
        }
    }
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for S {}
