//! Runs the TLS handshake of one incoming connection. The protocols in the client's hello show whether it is
//! a member or a joining machine. A member is then identified by its certificate.
//!
//! A client may omit its certificate only if it offers the join protocol and no other.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rustls::server::Acceptor;
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::{StartHandshake, TlsStream};

use super::PortState;
use crate::join::JoinConnection;
use crate::protocol::{self, JOIN, JOIN_VERSIONS, NO_VERSION};
use crate::{Link, LinkStream, PeerName, Protocol, Versions, keepalive, refusal};

impl PortState {
    /// Completes the handshake and passes the connection to its protocol. `permit` counts the connection
    /// against the limit of concurrent handshakes.
    pub(super) async fn handshake(&self, tcp: TcpStream, remote: SocketAddr, permit: OwnedSemaphorePermit) {
        let deadline = Instant::now() + self.limits.handshake_timeout;
        let hello = async {
            keepalive::prepare(&tcp)?;
            LazyConfigAcceptor::new(Acceptor::default(), tcp).await
        };
        let Some(hello) = self.before_deadline(deadline, remote, hello).await else { return };
        let offered = protocol::offered(hello.client_hello().alpn().into_iter().flatten());
        let (config, ours) = match &offered {
            Some((protocol, _)) if protocol == JOIN => {
                // Joining machines have their own limit, so free this handshake slot for members.
                drop(permit);
                return self.accept_joiner(hello, remote, deadline).await;
            }
            offered => (
                self.identity.server(),
                self.supported_versions(offered.as_ref().map(|(protocol, _)| protocol)),
            ),
        };
        let Some(stream) = self.before_deadline(deadline, remote, hello.into_stream(config)).await else {
            return;
        };
        if let Some((protocol, theirs)) = offered.filter(|_| is_refused(&stream)) {
            return self.refuse_version(stream, remote, deadline, &protocol, theirs, ours).await;
        }
        self.deliver_link(stream, remote);
    }

    async fn accept_joiner(&self, hello: StartHandshake<TcpStream>, remote: SocketAddr, deadline: Instant) {
        let permit = Arc::clone(&self.strangers).try_acquire_owned();
        let Some(permit) = permit.ok().filter(|_| !self.join_sender.is_closed()) else {
            self.counts.strangers_over_limit.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(
                %remote, limit = self.limits.strangers,
                "refused a joining machine: too many at the same time, or this node admits none"
            );
            return;
        };
        let accepting = hello.into_stream(self.identity.join_server());
        let Some(stream) = self.before_deadline(deadline, remote, accepting).await else { return };
        if is_refused(&stream) {
            let refused = refusal::write(stream.into(), JOIN_VERSIONS);
            self.before_deadline(deadline, remote, refused).await;
            return self.refuse(remote, "no common version of the join protocol");
        }
        let until = Instant::now() + self.limits.conversation;
        let conversation = JoinConnection::accepted(stream.into(), remote, until, permit);
        match self.join_sender.try_send(conversation) {
            Ok(()) => self.counts.strangers.fetch_add(1, Ordering::Relaxed),
            Err(_) => self.counts.strangers_over_limit.fetch_add(1, Ordering::Relaxed),
        };
    }

    /// Returns the versions of the protocol that this node speaks, or 0 to 0 if the protocol is unknown.
    fn supported_versions(&self, protocol: Option<&String>) -> Versions {
        let known =
            Protocol::ALL.into_iter().find(|known| protocol.is_some_and(|name| name == known.as_str()));
        known.map_or(Versions { min: 0, max: 0 }, |known| self.identity.supported_versions(known))
    }

    async fn refuse_version(
        &self,
        stream: TlsStream<TcpStream>,
        remote: SocketAddr,
        deadline: Instant,
        protocol: &str,
        theirs: Versions,
        ours: Versions,
    ) {
        let why =
            format!("no common version of {protocol}: the other side speaks {theirs}, this node {ours}");
        self.before_deadline(deadline, remote, refusal::write(stream.into(), ours)).await;
        self.refuse(remote, &why);
    }

    /// Runs one step of the handshake. If the step fails or times out, updates the counters and returns None.
    async fn before_deadline<T>(
        &self,
        deadline: Instant,
        remote: SocketAddr,
        part: impl Future<Output = io::Result<T>>,
    ) -> Option<T> {
        match timeout_at(deadline, part).await {
            Ok(Ok(done)) => Some(done),
            Ok(Err(error)) => {
                self.refuse(remote, &error.to_string());
                None
            }
            Err(_) => {
                self.counts.timed_out.fetch_add(1, Ordering::Relaxed);
                tracing::debug!(%remote, "handshake on the cluster port timed out");
                None
            }
        }
    }

    fn deliver_link(&self, stream: TlsStream<TcpStream>, remote: SocketAddr) {
        let (_, session) = stream.get_ref();
        let agreed = session.alpn_protocol().and_then(protocol::parse);
        let known = |(name, version)| {
            Some((Protocol::ALL.into_iter().find(|known| known.as_str() == name)?, version))
        };
        let certificate = session.peer_certificates().and_then(|chain| chain.first());
        let (peer, links, limit) = match agreed.and_then(known) {
            Some((Protocol::Worker, _)) => (
                certificate.and_then(|der| PeerName::from_worker_certificate(der)),
                &self.worker_links,
                self.limits.worker_links,
            ),
            _ => {
                (certificate.and_then(|der| PeerName::from_certificate(der)), &self.links, self.limits.links)
            }
        };
        let (Some((protocol, version)), Some(peer)) = (agreed.and_then(known), peer) else {
            return self.refuse(remote, "no common protocol, or no node name in the certificate");
        };
        // Take a link permit only after the certificate is verified, so that unauthenticated clients cannot
        // exhaust the link limit.
        let Ok(permit) = Arc::clone(links).try_acquire_owned() else {
            self.counts.too_many_links.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(
                %peer, %remote, %protocol, limit,
                "too many links on the cluster port; closed this one"
            );
            return;
        };
        let link = Link { stream: LinkStream::accepted(stream.into(), permit), peer, remote, version };
        match self.senders[protocol.index()].try_send(link) {
            Ok(()) => self.counts.accepted.fetch_add(1, Ordering::Relaxed),
            Err(_) => {
                tracing::warn!(
                    %remote, %protocol,
                    "nobody receives links of this protocol; closed the connection"
                );
                self.counts.over_limit.fetch_add(1, Ordering::Relaxed)
            }
        };
    }

    fn refuse(&self, remote: SocketAddr, why: &str) {
        self.counts.refused.fetch_add(1, Ordering::Relaxed);
        tracing::warn!(%remote, why, "refused a connection to the cluster port");
    }
}

fn is_refused(stream: &TlsStream<TcpStream>) -> bool {
    stream.get_ref().1.alpn_protocol() == Some(NO_VERSION)
}
