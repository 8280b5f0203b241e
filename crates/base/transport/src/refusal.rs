//! Reports a protocol version mismatch: the accepting side sends its version range and closes the connection.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use crate::protocol::{decode, encode};
use crate::{Error, Versions};

/// The most that is read from the peer. The message is only two version numbers.
const MAX_MESSAGE_BYTES: u64 = 32;

/// Sends this node's version range and closes the connection.
pub(crate) async fn write(mut stream: TlsStream<TcpStream>, ours: Versions) -> io::Result<()> {
    stream.write_all(encode(ours).as_bytes()).await?;
    stream.shutdown().await
}

/// Reads the peer's version range, and builds an error that shows both sides' ranges.
pub(crate) async fn read(
    addr: &str,
    stream: TlsStream<TcpStream>,
    protocol: &'static str,
    ours: Versions,
) -> Error {
    let mut line = String::new();
    let read = stream.take(MAX_MESSAGE_BYTES).read_to_string(&mut line).await;
    match (decode(&line), read) {
        (Some(theirs), _) => Error::NoCommonVersion { addr: addr.to_owned(), protocol, theirs, ours },
        (None, read) => {
            let none = io::Error::new(io::ErrorKind::InvalidData, "no common version of the protocol");
            Error::Handshake { addr: addr.to_owned(), source: read.err().unwrap_or(none) }
        }
    }
}
