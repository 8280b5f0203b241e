//! The stream of a link: TLS over TCP, with the link's place on the port that accepted it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use rustls::CommonState;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio_rustls::TlsStream;

/// The stream of a link. Dropping it closes the link and frees its place on the accepting side.
#[derive(Debug)]
pub struct LinkStream {
    tls: TlsStream<TcpStream>,
    _permit: Option<OwnedSemaphorePermit>,
    hold_state: HoldState,
}

/// Whether a [`LinkGuard`] can end the stream.
#[derive(Debug, Default)]
enum HoldState {
    #[default]
    None,
    Held(oneshot::Receiver<()>),
    Ended,
}

/// Ends the stream of a link when it is dropped, no matter who owns the stream by then.
#[derive(Debug)]
pub struct LinkGuard(oneshot::Sender<()>);

impl LinkGuard {
    /// Whether the stream is already gone.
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

    /// Returns a [`LinkGuard`]. When it is dropped, reading from this stream fails.
    pub fn hold(&mut self) -> LinkGuard {
        let (sender, receiver) = oneshot::channel();
        self.hold_state = HoldState::Held(receiver);
        LinkGuard(sender)
    }

    /// The TCP connection and its TLS session.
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
