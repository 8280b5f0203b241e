//! Links between nodes: one cluster port, mutual TLS only, and four protocols selected by ALPN.
//!
//! A fifth protocol is kept separate: machines without a certificate use it to ask for one ([`join`]). The
//! crate also holds the cluster's certificate authority, and loads the certificate for HTTPS.

pub mod ca;
mod dialer;
mod https;
mod identity;
pub mod join;
mod keepalive;
mod peer_name;
mod pem;
mod port;
mod protocol;
mod refusal;
mod rotation;
mod stream;
#[cfg(test)]
mod versions_tests;

use std::net::SocketAddr;
use std::path::PathBuf;

use common::error::Cause;

pub use dialer::Dialer;
pub use https::HttpsCertificate;
pub use identity::{CaFile, Expiry, Files, Identity};
pub use peer_name::{InvalidPeerName, PeerName};
pub use port::{Counters, Limits, Port};
pub use protocol::{Protocol, Versions};
pub use stream::{LinkGuard, LinkStream};

#[derive(Debug)]
pub struct Link {
    /// On the accepting side, counts against the port's link limit until it is dropped.
    pub stream: LinkStream,
    /// The node name in the other side's certificate. A worker's has its id instead.
    pub peer: PeerName,
    pub remote: SocketAddr,
    /// The protocol version negotiated in the TLS handshake.
    pub version: u16,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{action} {}: {source}", path.display())]
    File { action: &'static str, path: PathBuf, source: std::io::Error },
    /// The file exists and must not be overwritten.
    #[error("{} already exists; remove it, or choose another directory", path.display())]
    Exists { path: PathBuf },
    #[error("{}: {why}", path.display())]
    BadFile {
        path: PathBuf,
        #[source]
        why: Cause,
    },
    /// The certificate has expired.
    #[error("the certificate in {} is not valid now (from {from} to {to}); check this machine's clock, or issue a new one with `troupe ca issue`", path.display())]
    NotValidNow { path: PathBuf, from: String, to: String },
    #[error("the certificate in {} is valid only from {from}; check this machine's clock", path.display())]
    NotValidYet { path: PathBuf, from: String },
    /// Other members would refuse this certificate.
    #[error(
        "the certificate in {} was not issued by the CA in {}: {why}; issue it with that CA (`troupe ca \
         issue`), or use the ca.pem of the CA that issued it",
        cert.display(), ca.display()
    )]
    NotOfThisCa {
        cert: PathBuf,
        ca: PathBuf,
        #[source]
        why: Cause,
    },
    #[error(
        "the key in {} does not belong to the certificate in {}; use the pair that one `troupe ca issue` \
         created, or issue both again",
        key.display(), cert.display()
    )]
    WrongKey { key: PathBuf, cert: PathBuf },
    #[error("cannot create a certificate: {source}")]
    Issue { source: rcgen::Error },
    #[error("refused the certificate request: {why}")]
    Request {
        #[source]
        why: Cause,
    },
    #[error(transparent)]
    Name(#[from] InvalidPeerName),
    #[error("cannot listen on {addr}: {source} (another process may use it; see cluster.listen)")]
    Bind { addr: String, source: std::io::Error },
    #[error("cannot connect to {addr}: {source}")]
    Connect { addr: String, source: std::io::Error },
    #[error("TLS handshake with {addr} failed: {source}")]
    Handshake { addr: String, source: std::io::Error },
    #[error("timed out connecting to {addr} after {}", common::duration::format(*millis as u64))]
    TimedOut { addr: String, millis: u128 },
    #[error(
        "{addr} speaks version {theirs} of {protocol}, this node {ours}: the two builds are too far apart; upgrade one \
         release after the other"
    )]
    NoCommonVersion { addr: String, protocol: &'static str, theirs: Versions, ours: Versions },
    /// The peer's certificate is valid, but names a different node than the caller expected.
    #[error("{addr} has the certificate of {found:?}, expected {expected:?}")]
    WrongPeer { addr: String, expected: String, found: String },
    /// The certificate was issued by the cluster's CA but contains no node name.
    #[error("the certificate of {addr} contains no node name")]
    Nameless { addr: String },
    /// The peer's certificate was not issued by the CA that the join token names.
    #[error(
        "{addr} has no certificate of the CA in the token: it belongs to another cluster, or the CA was \
         replaced since; create a new token"
    )]
    WrongCa { addr: String },
    #[error("lost the connection to {remote} while joining: {source}")]
    Conversation { remote: SocketAddr, source: std::io::Error },
    #[error("the receiver for {protocol} was already taken")]
    Taken { protocol: &'static str },
}
