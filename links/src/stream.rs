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
    _place: Option<OwnedSemaphorePermit>,
    leash: Leash,
}

/// Whether a [`Hold`] can end the stream.
#[derive(Debug, Default)]
enum Leash {
    #[default]
    None,
    Held(oneshot::Receiver<()>),
    Ended,
}

/// Ends the stream of a link when it is dropped, no matter who owns the stream by then.
#[derive(Debug)]
pub struct Hold(oneshot::Sender<()>);

impl Hold {
    /// Whether the stream is already gone.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.0.is_closed()
    }
}

impl LinkStream {
    pub(crate) fn dialled(tls: TlsStream<TcpStream>) -> Self {
        Self { tls, _place: None, leash: Leash::None }
    }

    pub(crate) fn accepted(tls: TlsStream<TcpStream>, place: OwnedSemaphorePermit) -> Self {
        Self { tls, _place: Some(place), leash: Leash::None }
    }

    /// Returns a [`Hold`]. When it is dropped, reading from this stream fails.
    pub fn hold(&mut self) -> Hold {
        let (sender, receiver) = oneshot::channel();
        self.leash = Leash::Held(receiver);
        Hold(sender)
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
        if let Leash::Held(held) = &mut self.leash
            && Pin::new(held).poll(cx).is_ready()
        {
            self.leash = Leash::Ended;
        }
        if matches!(self.leash, Leash::Ended) {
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
