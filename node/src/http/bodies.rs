//! Bodies that behave alike over HTTP/1.1 and HTTP/2.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use bytes::Buf;
use futures::FutureExt;
use http_body_util::BodyExt;
use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::activity::OpenRequest;
use super::slots::{Answering, Client};

/// The largest body that any configuration accepts.
const MAX_DISCARDED_BYTES: usize = 64 << 20;

/// One request with its answer. From the moment that the request has arrived whole, its connection is not slow.
pub(super) struct Exchange {
    client: Arc<Client>,
    answering: OnceLock<Answering>,
}

impl Exchange {
    pub(super) fn begin(client: &Arc<Client>, body: &Incoming) -> Arc<Self> {
        let exchange = Self { client: Arc::clone(client), answering: OnceLock::new() };
        if body.is_end_stream() {
            exchange.complete_request();
        }
        Arc::new(exchange)
    }

    fn complete_request(&self) {
        self.answering.get_or_init(|| self.client.begin_answer());
    }
}

pub(super) struct RequestBody {
    exchange: Arc<Exchange>,
    /// None only during `drop`.
    body: Option<Incoming>,
    /// Only for HTTP/2.
    unread: Option<oneshot::Sender<Incoming>>,
}

/// What a handler has left of an HTTP/2 request's body.
pub(super) struct UnreadBody {
    body: oneshot::Receiver<Incoming>,
    deadline: Instant,
}

impl RequestBody {
    pub(super) fn http1(body: Incoming, exchange: Arc<Exchange>) -> Self {
        Self { exchange, body: Some(body), unread: None }
    }

    pub(super) fn http2(body: Incoming, exchange: Arc<Exchange>, deadline: Instant) -> (Self, UnreadBody) {
        let (sender, receiver) = oneshot::channel();
        (Self { exchange, body: Some(body), unread: Some(sender) }, UnreadBody { body: receiver, deadline })
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if let (Some(body), Some(unread)) = (self.body.take(), self.unread.take())
            && !body.is_end_stream()
        {
            drop(unread.send(body));
        }
    }
}

impl UnreadBody {
    /// Waits for the end of the upload. An earlier answer resets the stream, and curl 7.88 then shows a
    /// protocol error instead of the 401 or 413.
    pub(super) async fn discard(mut self) {
        let Ok(mut body) = self.body.try_recv() else { return };
        let read = async move {
            let mut bytes = 0;
            while bytes <= MAX_DISCARDED_BYTES
                && let Some(Ok(frame)) = body.frame().await
            {
                bytes += frame.data_ref().map_or(0, Bytes::len);
            }
        };
        if tokio::time::timeout_at(self.deadline, read).boxed().await.is_err() {
            tracing::debug!("answering a request whose body has not ended");
        }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let is_http2 = self.unread.is_some();
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        Poll::Ready(match ready!(Pin::new(&mut *body).poll_frame(context)) {
            // hyper reports a reset without an error code as the end, so half a body would pass for a whole one.
            None if is_http2 && !body.is_end_stream() => Some(Err(io::ErrorKind::UnexpectedEof.into())),
            None => {
                self.exchange.complete_request();
                None
            }
            frame => frame.map(|frame| frame.map_err(io::Error::other)),
        })
    }
}

/// Keeps its request open until the last byte is sent.
pub(super) struct ResponseBody<B> {
    body: B,
    request: Option<Arc<OpenRequest>>,
    exchange: Arc<Exchange>,
}

impl<B> ResponseBody<B> {
    pub(super) fn new(body: B, request: Option<Arc<OpenRequest>>, exchange: Arc<Exchange>) -> Self {
        Self { body, request, exchange }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for ResponseBody<B> {
    type Data = Chunk;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Chunk>, B::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        frame.map_ok(|frame| {
            frame.map_data(|bytes| Chunk {
                bytes,
                _request: self.request.clone(),
                _exchange: Arc::clone(&self.exchange),
            })
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Part of a response. It outlives its body while it waits for a slow reader.
pub(super) struct Chunk {
    bytes: Bytes,
    _request: Option<Arc<OpenRequest>>,
    _exchange: Arc<Exchange>,
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
    }
}
