//! The network interface between stores. It is a trait, so that tests can substitute a simulated network.
//!
//! A transport must authenticate the peer and report its name.

use std::fmt::Debug;
use std::io;
use std::time::Duration;

use domain::CaMark;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use transport::{Dialer, Link, PeerName, Protocol};

/// A bidirectional byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin> Stream for T {}

/// An open, authenticated link to another node.
#[derive(Debug)]
pub struct Channel {
    /// Dropping the stream closes the channel.
    pub stream: Box<dyn Stream>,
    /// The name of the other node, verified by the transport.
    pub peer: String,
    /// The peer's address, for log and error messages only.
    pub remote: String,
}

/// Opens channels to other nodes.
pub trait Transport: Debug + Send + Sync {
    /// Opens a channel to `addr` within `timeout`. If `expect` is set, the peer must have that name.
    fn dial<'a>(
        &'a self,
        addr: &'a str,
        expect: Option<&'a str>,
        timeout: Duration,
    ) -> BoxFuture<'a, io::Result<Channel>>;

    /// Returns the mark of the CA that the nodes trust. A transport without certificates has the default one.
    fn ca_mark(&self) -> CaMark {
        CaMark::default()
    }
}

/// Accepts channels that other nodes open.
pub trait Listener: Debug + Send {
    /// Waits for the next incoming channel. Returns None once the listener is closed.
    fn accept(&mut self) -> BoxFuture<'_, Option<Channel>>;
}

impl Transport for Dialer {
    fn ca_mark(&self) -> CaMark {
        CaMark::of(self.identity().ca_fingerprint())
    }

    fn dial<'a>(
        &'a self,
        addr: &'a str,
        expect: Option<&'a str>,
        timeout: Duration,
    ) -> BoxFuture<'a, io::Result<Channel>> {
        Box::pin(async move {
            let name: Option<PeerName> = expect.map(str::parse).transpose().map_err(io::Error::other)?;
            let dialled = Dialer::dial(self, addr, Protocol::Raft, name.as_ref(), timeout).await;
            dialled.map(Channel::from).map_err(io::Error::other)
        })
    }
}

impl Listener for mpsc::Receiver<Link> {
    fn accept(&mut self) -> BoxFuture<'_, Option<Channel>> {
        Box::pin(async { self.recv().await.map(Channel::from) })
    }
}

impl From<Link> for Channel {
    fn from(link: Link) -> Self {
        let peer = link.peer.to_string();
        let remote = link.remote.to_string();
        Self { stream: Box::new(link.stream), peer, remote }
    }
}
