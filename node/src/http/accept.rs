//! The HTTP listener's accept loop. It adds what warp lacks: total and per-address connection limits,
//! handshake and header timeouts, and graceful shutdown.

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

/// Number of open connections by client IP address.
#[derive(Debug, Default)]
struct ConnectionCounts {
    by_address: Mutex<HashMap<IpAddr, usize>>,
}

/// A guard that counts towards the connection limits until it is dropped.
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

/// Accepts connections until `shutdown`, using HTTPS if there is a certificate. After `shutdown`, waits up to
/// `grace` for in-flight requests.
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
                // The process has probably run out of file descriptors. Wait for connections to close.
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
    /// Timeout for the TLS handshake, and for reading each request's headers.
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
        // Disable Nagle's algorithm, which would delay the small writes of event and log streams. Ignore
        // errors: if the connection is already closed, serving it reports that.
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
