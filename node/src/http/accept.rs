//! The accept loop of the HTTP listener: limits for connections in total and per address, timeouts for
//! handshakes and headers, and an orderly shutdown.
//!
//! warp has none of these.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use transport::HttpsCertificate;

use super::{Routes, tls};
use crate::config;

/// Number of open connections by address.
#[derive(Debug, Default)]
struct ConnectionCounts {
    by_address: Mutex<HashMap<IpAddr, usize>>,
}

/// Counts as one open connection until it is dropped.
struct ConnectionSlot {
    open: Arc<ConnectionCounts>,
    address: IpAddr,
}

impl ConnectionCounts {
    fn try_reserve(self: &Arc<Self>, address: IpAddr, limits: &config::Http) -> Option<ConnectionSlot> {
        let mut open = self.by_address.lock().unwrap_or_else(PoisonError::into_inner);
        let total: usize = open.values().sum();
        let from_address = open.entry(address).or_default();
        if total >= limits.max_connections || *from_address >= limits.max_connections_per_address {
            if *from_address == 0 {
                open.remove(&address);
            }
            return None;
        }
        *from_address += 1;
        Some(ConnectionSlot { open: self.clone(), address })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut open = self.open.by_address.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = open.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.address);
            }
        }
    }
}

/// Serves until `shutdown`, with HTTPS if there is a certificate. Then no new connections are accepted, and
/// running requests may take up to `grace`.
pub async fn serve(
    listener: TcpListener,
    certificate: Option<HttpsCertificate>,
    limits: config::Http,
    routes: Routes,
    shutdown: CancellationToken,
    grace: Duration,
) {
    let (open, tasks, graceful) =
        (Arc::new(ConnectionCounts::default()), TaskTracker::new(), GracefulShutdown::new());
    let timeout = Duration::from_millis(limits.header_timeout_ms);
    loop {
        let accepted = tokio::select! {
            () = shutdown.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, remote)) => match open.try_reserve(remote.ip(), &limits) {
                Some(slot) => {
                    let connection = Connection {
                        remote,
                        timeout,
                        routes: routes.clone(),
                        watcher: graceful.watcher(),
                        _slot: slot,
                    };
                    tasks.spawn(connection.run(stream, certificate.clone(), shutdown.clone()));
                }
                None => {
                    metrics::counter!(crate::telemetry::HTTP_REFUSED).increment(1);
                    drop(stream);
                }
            },
            Err(error) => {
                // Usually the process is out of file descriptors: wait for connections to end before the next
                // try.
                tracing::warn!(%error, "cannot accept an HTTP connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
    tasks.close();
    if tokio::time::timeout(grace, graceful.shutdown()).await.is_err() {
        tracing::info!("HTTP connections were still open when the server stopped");
    }
}

struct Connection {
    remote: SocketAddr,
    /// Limit for the handshake, and for the headers of each request.
    timeout: Duration,
    routes: Routes,
    watcher: Watcher,
    _slot: ConnectionSlot,
}

impl Connection {
    async fn run(
        self,
        stream: TcpStream,
        certificate: Option<HttpsCertificate>,
        shutdown: CancellationToken,
    ) {
        // Events and logs are small writes, which Nagle's algorithm would delay. If the connection is already closed, serving it reports that.
        drop(stream.set_nodelay(true));
        let Some(certificate) = certificate else { return self.serve(stream).await };
        let handshake = tokio::time::timeout(self.timeout, tls::accept(stream, &certificate));
        match shutdown.run_until_cancelled(async { handshake.await? }).await {
            Some(Ok(stream)) => self.serve(stream).await,
            Some(Err(error)) => tracing::debug!(%error, remote = %self.remote, "a TLS handshake failed"),
            None => {}
        }
    }

    async fn serve(self, stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) {
        let mut builder = hyper::server::conn::http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(self.timeout).max_buf_size(64 * 1024);
        let service = TowerToHyperService::new(self.routes.service(self.remote));
        if let Err(error) = self.watcher.watch(builder.serve_connection(TokioIo::new(stream), service)).await
        {
            tracing::debug!(%error, remote = %self.remote, "an HTTP connection failed");
        }
    }
}
