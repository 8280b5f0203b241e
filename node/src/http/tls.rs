//! HTTPS support: the certificate that a port shows, the handshake, and the certificate expiry metric.

use std::io;
use std::time::UNIX_EPOCH;

use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, BufReader};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use transport::{HttpsCertificate, Identity};

const HTTPS_EXPIRY: &str = "troupe_http_certificate_expiry_timestamp_seconds";
/// The first byte of a TLS handshake. A request of HTTP begins with a letter.
const HANDSHAKE_RECORD: u8 = 0x16;

#[derive(Clone)]
pub enum Certificate {
    /// That of `http.cert`, or the one that the node has issued for its addresses.
    File(HttpsCertificate),
    /// The node's certificate for the cluster port, which has none of its addresses.
    Node(Identity),
}

impl Certificate {
    pub(super) async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> io::Result<TlsStream<S>> {
        let settings = match self {
            Self::File(certificate) => certificate.server(),
            Self::Node(identity) => identity.https_server(),
        };
        TlsAcceptor::from(settings).accept(stream).await
    }
}

/// Waits for the client's first byte. Returns the stream, which still has that byte, and whether it begins TLS.
pub(super) async fn detect<S: AsyncRead + Unpin>(stream: S) -> io::Result<(BufReader<S>, bool)> {
    // Later reads are larger, so they bypass this buffer.
    let mut stream = BufReader::with_capacity(1, stream);
    let is_tls = stream.fill_buf().await? == [HANDSHAKE_RECORD];
    Ok((stream, is_tls))
}

pub(crate) fn record_expiry(certificate: &HttpsCertificate) {
    metrics::describe_gauge!(HTTPS_EXPIRY, "When the certificate for HTTPS expires, in seconds since 1970.");
    metrics::gauge!(HTTPS_EXPIRY).set(certificate.expires().duration_since(UNIX_EPOCH).unwrap_or_default());
}
