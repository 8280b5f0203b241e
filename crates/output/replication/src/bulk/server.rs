//! Serves log and blob requests from another node over one HTTP/2 connection.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use http::{Request, Response, StatusCode};
use http_body_util::StreamBody;
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use storage::blobs::ByteStream;
use transport::Link;

use super::{BulkRequest, BulkService, FetchError, WORKER_PATH};

type Body = StreamBody<futures::stream::BoxStream<'static, io::Result<Frame<bytes::Bytes>>>>;

/// Serves requests until the link closes. Pings the peer after `keep_alive` of silence, and closes the link
/// if no answer comes within the same time.
pub async fn serve(link: Link, shelf: Arc<dyn BulkService>, keep_alive: Duration) {
    let peer = link.peer.clone();
    let service = service_fn(move |request| {
        let shelf = Arc::clone(&shelf);
        async move { Ok::<_, Infallible>(answer(&*shelf, request).await) }
    });
    let served = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        // All readers of a worker's logs share one link.
        .max_concurrent_streams(4096)
        .keep_alive_interval(keep_alive)
        .keep_alive_timeout(keep_alive)
        .serve_connection(TokioIo::new(link.stream), service)
        .await;
    if let Err(error) = served {
        tracing::debug!(%peer, %error, "bulk connection failed");
    }
}

async fn answer(shelf: &dyn BulkService, request: Request<Incoming>) -> Response<Body> {
    let path = request.uri().path();
    let for_worker = path.strip_prefix(WORKER_PATH).and_then(|rest| {
        let (worker, path) = rest.split_at(rest.find('/')?);
        Some((worker.parse().ok()?, path))
    });
    let Some(wanted) = BulkRequest::parse(for_worker.map_or(path, |(_, path)| path)) else {
        return reply(StatusCode::BAD_REQUEST, None);
    };
    if request.method() != wanted.method() {
        return reply(StatusCode::METHOD_NOT_ALLOWED, None);
    }
    match for_worker.map_or_else(|| shelf.serve(wanted), |(worker, _)| shelf.ask_worker(worker, wanted)).await
    {
        Ok(bytes) => reply(StatusCode::OK, Some(bytes)),
        Err(FetchError::NotFound) => reply(StatusCode::NOT_FOUND, None),
        Err(FetchError::DiskFull) => reply(StatusCode::INSUFFICIENT_STORAGE, None),
        Err(FetchError::NotLinked) => reply(StatusCode::BAD_GATEWAY, None),
        Err(error) => {
            tracing::warn!(%error, path = request.uri().path(), "cannot answer another node");
            reply(StatusCode::INTERNAL_SERVER_ERROR, None)
        }
    }
}

fn reply(status: StatusCode, bytes: Option<ByteStream>) -> Response<Body> {
    let bytes = bytes.unwrap_or_else(|| futures::stream::empty().boxed());
    let mut response = Response::new(StreamBody::new(bytes.map(|b| b.map(Frame::data)).boxed()));
    *response.status_mut() = status;
    response
}
