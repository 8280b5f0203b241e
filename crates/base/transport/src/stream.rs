//! A link's TLS stream, and a guard that can disconnect the link from outside.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use rustls::CommonState;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio_rustls::TlsStream;

/// A link's TLS stream. Dropping it closes the link and releases its share of the port's link limit.
#[derive(Debug)]
pub struct LinkStream {
    tls: TlsStream<TcpStream>,
    _permit: Option<OwnedSemaphorePermit>,
    hold_state: HoldState,
}

/// Tracks whether the stream has a [`LinkGuard`], and whether that guard was dropped.
#[derive(Debug, Default)]
enum HoldState {
    #[default]
    None,
    Held(oneshot::Receiver<()>),
    Ended,
}

/// Dropping this guard makes reads from the link's stream fail, even after the stream has changed owners.
#[derive(Debug)]
pub struct LinkGuard(oneshot::Sender<()>);

impl LinkGuard {
    /// Whether the guarded stream has been dropped.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

impl LinkStream {
    pub(crate) fn dialled(tls: TlsStream<TcpStream>) -> Self {
        Self { tls, _permit: None, hold_state: HoldState::None }
    }

    pub(crate) fn accepted(tls: TlsStream<TcpStream>, permit: OwnedSemaphorePermit) -> Self {
        Self { tls, _permit: Some(permit), hold_state: HoldState::None }
    }

    /// Returns a [`LinkGuard`]. Once the guard is dropped, reads from this stream fail.
    pub fn hold(&mut self) -> LinkGuard {
        let (sender, receiver) = oneshot::channel();
        self.hold_state = HoldState::Held(receiver);
        LinkGuard(sender)
    }

    /// Returns the TCP connection and its TLS session.
    #[must_use]
    pub fn get_ref(&self) -> (&TcpStream, &CommonState) {
        self.tls.get_ref()
    }
}

impl AsyncRead for LinkStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let HoldState::Held(held) = &mut self.hold_state
            && Pin::new(held).poll(cx).is_ready()
        {
            self.hold_state = HoldState::Ended;
        }
        if matches!(self.hold_state, HoldState::Ended) {
            let why = "the other side was removed from the cluster";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, why)));
        }
        Pin::new(&mut self.tls).poll_read(cx, buf)
    }
}

impl AsyncWrite for LinkStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.tls.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_shutdown(cx)
    }
}
