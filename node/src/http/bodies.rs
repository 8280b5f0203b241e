//! Bodies that behave alike over HTTP/1.1 and HTTP/2.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Buf;
use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};

use super::activity::OpenRequest;

pub(super) struct RequestBody {
    pub(super) body: Incoming,
    pub(super) is_http2: bool,
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        Poll::Ready(match ready!(Pin::new(&mut self.body).poll_frame(context)) {
            // hyper reports a reset without an error code as the end, so half a body would pass for a whole one.
            None if self.is_http2 && !self.body.is_end_stream() => {
                Some(Err(io::ErrorKind::UnexpectedEof.into()))
            }
            frame => frame.map(|frame| frame.map_err(io::Error::other)),
        })
    }
}

/// Keeps its request open until the last byte is sent.
pub(super) struct ResponseBody<B> {
    pub(super) body: B,
    pub(super) request: Option<Arc<OpenRequest>>,
}

impl<B: Body<Data = Bytes> + Unpin> Body for ResponseBody<B> {
    type Data = Chunk;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Chunk>, B::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        frame.map_ok(|frame| frame.map_data(|bytes| Chunk { bytes, _request: self.request.clone() }))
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
