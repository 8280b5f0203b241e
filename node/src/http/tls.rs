//! HTTPS support: the TLS handshake, the error for plain HTTP clients, and the certificate expiry metric.

use std::io;
use std::time::UNIX_EPOCH;

use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use transport::HttpsCertificate;

use super::request_id;
use api::{Code, Problem};

const HTTPS_EXPIRY: &str = "troupe_http_certificate_expiry_timestamp_seconds";

/// Performs the TLS handshake, or rejects a plain HTTP client. The caller must apply a timeout.
pub(super) async fn accept(
    mut stream: TcpStream,
    certificate: &HttpsCertificate,
) -> io::Result<TlsStream<TcpStream>> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    // An HTTP request starts with a letter, and a TLS record with a control byte.
    if first[0].is_ascii_alphabetic() {
        refuse_plain_http(&mut stream).await?;
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the client sent plain HTTP"));
    }
    TlsAcceptor::from(certificate.server()).accept(stream).await
}

/// Responds to a plain HTTP request with status 400. A redirect would be worse: clients would follow it
/// silently and keep sending their tokens unencrypted.
async fn refuse_plain_http(stream: &mut TcpStream) -> io::Result<()> {
    let problem = Problem::new(Code::Invalid, "this address serves HTTPS; use https:// instead of http://");
    let body = serde_json::to_string(&problem)?;
    let head = "HTTP/1.1 400 Bad Request\r\ncontent-type: application/problem+json\r\nconnection: close";
    let id_header = request_id::HEADER;
    let id = request_id::generate();
    let length = body.len();
    let answer = format!("{head}\r\n{id_header}: {id}\r\ncontent-length: {length}\r\n\r\n{body}");
    stream.write_all(answer.as_bytes()).await?;
    stream.shutdown().await?;
    // Drain the request. Closing with unread bytes resets the connection, which can discard the response.
    tokio::io::copy(stream, &mut tokio::io::sink()).await.map(drop)
}

pub(crate) fn record_expiry(certificate: &HttpsCertificate) {
    metrics::describe_gauge!(HTTPS_EXPIRY, "When the certificate for HTTPS expires, in seconds since 1970.");
    metrics::gauge!(HTTPS_EXPIRY).set(certificate.expires().duration_since(UNIX_EPOCH).unwrap_or_default());
}
