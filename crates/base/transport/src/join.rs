//! The connection over which a joining machine asks a member for its first certificate.
//!
//! The machine verifies the member by the CA fingerprint in its join token. The machine itself is not
//! authenticated here, so callers must check everything it sends. This module only limits the frame size and
//! the duration of a connection. Join connections do not count against the limits for members' links. A frame
//! is `[length u32 little endian][bytes]`.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, OtherError, RootCertStore, SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use tokio_rustls::{TlsConnector, TlsStream};

use crate::protocol::{JOIN, JOIN_VERSIONS, offer, parse};
use crate::{Error, ca, keepalive, refusal};

/// The maximum size of a frame, in bytes.
pub const MAX_FRAME: usize = 64 * 1024;

/// A connection between a member and a joining machine. Sending and receiving fail after its deadline.
#[derive(Debug)]
pub struct JoinConnection {
    stream: TlsStream<TcpStream>,
    remote: SocketAddr,
    deadline: Instant,
    /// Counts this connection against the member's limit of join connections. None on the joining side.
    _permit: Option<OwnedSemaphorePermit>,
}

impl JoinConnection {
    pub(crate) fn accepted(
        stream: TlsStream<TcpStream>,
        remote: SocketAddr,
        deadline: Instant,
        permit: OwnedSemaphorePermit,
    ) -> Self {
        Self { stream, remote, deadline, _permit: Some(permit) }
    }

    #[must_use]
    pub fn remote(&self) -> SocketAddr {
        self.remote
    }

    /// Sends a frame of at most [`MAX_FRAME`] bytes.
    pub async fn send(&mut self, frame: &[u8]) -> Result<(), Error> {
        self.check_frame_size(frame.len()).map_err(|source| self.connection_error(source))?;
        let stream = &mut self.stream;
        let send = async {
            stream.write_all(&(frame.len() as u32).to_le_bytes()).await?;
            stream.write_all(frame).await?;
            stream.flush().await
        };
        let sent = tokio::time::timeout_at(self.deadline, send).await;
        sent.unwrap_or_else(|_| Err(timed_out())).map_err(|source| self.connection_error(source))
    }

    /// Waits for a frame of at most [`MAX_FRAME`] bytes.
    pub async fn receive(&mut self) -> Result<Vec<u8>, Error> {
        let received = tokio::time::timeout_at(self.deadline, self.read()).await;
        received.unwrap_or_else(|_| Err(timed_out())).map_err(|source| self.connection_error(source))
    }

    async fn read(&mut self) -> io::Result<Vec<u8>> {
        let length = self.stream.read_u32_le().await? as usize;
        self.check_frame_size(length)?;
        let mut frame = vec![0; length];
        self.stream.read_exact(&mut frame).await?;
        Ok(frame)
    }

    /// Closes the connection cleanly, so that the last frame arrives.
    pub async fn close(mut self) {
        // Ignore errors: the other side may have stopped reading.
        let _ = tokio::time::timeout_at(self.deadline, self.stream.shutdown()).await;
    }

    fn check_frame_size(&self, length: usize) -> io::Result<()> {
        if length <= MAX_FRAME {
            return Ok(());
        }
        let why = format!("frame too large: {length} bytes, the limit is {MAX_FRAME}");
        Err(io::Error::new(io::ErrorKind::InvalidData, why))
    }

    fn connection_error(&self, source: io::Error) -> Error {
        Error::Conversation { remote: self.remote, source }
    }
}

fn timed_out() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "timed out")
}

/// Connects to the member at `addr` (`host:port`). `timeout` covers connecting and all later frames. The
/// member's certificate must be issued by the CA with `ca_fingerprint` ([`ca::fingerprint`]).
///
/// # Errors
/// [`Error::WrongCa`] when the member's certificate belongs to another CA.
pub async fn dial(addr: &str, ca_fingerprint: [u8; 32], timeout: Duration) -> Result<JoinConnection, Error> {
    let deadline = Instant::now() + timeout;
    tokio::time::timeout_at(deadline, open(addr, ca_fingerprint, deadline))
        .await
        .unwrap_or_else(|_| Err(Error::TimedOut { addr: addr.to_owned(), millis: timeout.as_millis() }))
}

async fn open(addr: &str, ca_fingerprint: [u8; 32], deadline: Instant) -> Result<JoinConnection, Error> {
    let connect = |source| Error::Connect { addr: addr.to_owned(), source };
    let tls = |error: rustls::Error| Error::Handshake {
        addr: addr.to_owned(),
        source: io::Error::new(io::ErrorKind::InvalidData, error),
    };
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = FingerprintVerifier { ca: ca_fingerprint, provider: Arc::clone(&provider) };
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(tls)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = offer(JOIN, JOIN_VERSIONS);
    let server = ServerName::try_from(ca::CLUSTER_DNS).map_err(|e| connect(io::Error::other(e)))?;
    let tcp = TcpStream::connect(addr).await.map_err(connect)?;
    keepalive::prepare(&tcp).map_err(connect)?;
    let remote = tcp.peer_addr().map_err(connect)?;
    match TlsConnector::from(Arc::new(config)).connect(server, tcp).await {
        Ok(stream) if stream.get_ref().1.alpn_protocol().and_then(parse).is_none() => {
            Err(refusal::read(addr, stream.into(), JOIN, JOIN_VERSIONS).await)
        }
        Ok(stream) => Ok(JoinConnection { stream: stream.into(), remote, deadline, _permit: None }),
        Err(error) if is_wrong_ca(&error) => Err(Error::WrongCa { addr: addr.to_owned() }),
        Err(source) => Err(Error::Handshake { addr: addr.to_owned(), source }),
    }
}

/// Accepts a server certificate only if it was issued by the CA with the expected fingerprint. The server
/// must include the CA's certificate in its chain.
#[derive(Debug)]
struct FingerprintVerifier {
    ca: [u8; 32],
    provider: Arc<CryptoProvider>,
}

#[derive(Debug, thiserror::Error)]
#[error("no certificate has the fingerprint of the expected CA")]
struct OtherCa;

fn is_wrong_ca(error: &io::Error) -> bool {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    matches!(
        tls,
        Some(rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(why)))) if why.is::<OtherCa>()
    )
}

impl ServerCertVerifier for FingerprintVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let ca = intermediates.iter().find(|shown| ca::fingerprint(shown) == self.ca).ok_or_else(|| {
            rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(OtherCa))))
        })?;
        let mut roots = RootCertStore::empty();
        roots.add(ca.clone().into_owned())?;
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&self.provider))
            .build()
            .map_err(|error| rustls::Error::General(error.to_string()))?
            .verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
