//! Serves one connection with HTTP/1.1 or HTTP/2, whichever the client begins with.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;

use futures::future::{BoxFuture, Either};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt, TryFutureExt};
use hyper::body::{Body as _, Incoming};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;
use tower_service::Service as _;
use warp::http::{HeaderValue, Method, Request, Version, header};
use warp::reply::Response;

use super::Routes;
use super::activity::Activity;
use super::bodies::{RequestBody, ResponseBody};
use super::slots::ConnectionSlot;

/// Limits the headers of a request, and what is buffered of its response.
const BUFFER_BYTES: usize = 64 * 1024;
/// An HTTP/2 client with more requests than this waits, or opens another connection.
const MAX_STREAMS: u32 = 256;
/// How long an idle HTTP/2 client has to confirm the end. A request that is already on its way is still served.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Serves requests until the client leaves, sends none for `timeout`, or has its answers after `shutdown`.
pub(super) async fn serve(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    remote: SocketAddr,
    slot: ConnectionSlot,
    routes: Routes,
    timeout: Duration,
    shutdown: CancellationToken,
) {
    let (activity, handlers) = (Arc::new(Activity::new(slot)), Handlers::default());
    let mut builder = auto::Builder::new(handlers.clone());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(timeout).max_buf_size(BUFFER_BYTES);
    builder
        .http2()
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(BUFFER_BYTES as u32)
        .max_send_buf_size(BUFFER_BYTES);
    let (service, requests) = (routes.service(remote), activity.clone());
    let service = hyper::service::service_fn(move |mut request: Request<Incoming>| {
        let is_http2 = request.version() == Version::HTTP_2;
        let must_remove_body = is_http2 && request.method() == Method::HEAD;
        let open = if is_http2 {
            set_host(&mut request);
            requests.try_open_request().map(Arc::new)
        } else {
            // From here on, hyper's timeout for headers applies.
            requests.disable_idle_timeout();
            None
        };
        let response = if is_http2 && open.is_none() {
            Either::Left(std::future::ready(Ok::<_, Infallible>(routes.refuse_over_limit(request.headers()))))
        } else {
            Either::Right(service.clone().call(request.map(|body| RequestBody { body, is_http2 })))
        };
        response.map_ok(move |response: Response| {
            let response = if must_remove_body { without_body(response) } else { response };
            response.map(|body| ResponseBody { body, request: open })
        })
    });
    let mut connection = Box::pin(builder.serve_connection(TokioIo::new(stream), service).into_owned());
    let mut handlers = pin!(handlers.run());
    let mut is_closing = false;
    loop {
        let close = async {
            if is_closing {
                tokio::time::sleep(CLOSE_TIMEOUT).await;
                activity.until_idle_for(CLOSE_TIMEOUT).await;
            } else {
                shutdown.run_until_cancelled(activity.until_idle_for(timeout)).await;
            }
        };
        // The order matters: polling the connection adds handlers, without a wake-up.
        tokio::select! {
            biased;
            served = &mut connection => {
                if let Err(error) = served {
                    tracing::debug!(%error, %remote, "an HTTP connection failed");
                }
                return;
            }
            () = &mut handlers => return,
            () = close => {}
        }
        if is_closing {
            return;
        }
        is_closing = true;
        connection.as_mut().graceful_shutdown();
    }
}

/// HTTP/2 names the host in `:authority`, but the pages check origins and cookies against `Host`.
fn set_host(request: &mut Request<Incoming>) {
    if let Some(host) = request.uri().authority().and_then(|host| HeaderValue::from_str(host.as_str()).ok()) {
        request.headers_mut().insert(header::HOST, host);
    }
}

/// Turns the response to GET into that to HEAD, which hyper does only for HTTP/1.1.
fn without_body(mut response: Response) -> Response {
    let body = std::mem::take(response.body_mut());
    if let Some(length) = body.size_hint().exact().filter(|length| *length > 0) {
        response.headers_mut().entry(header::CONTENT_LENGTH).or_insert(length.into());
    }
    response
}

/// Runs the HTTP/2 requests of a connection in its own task. They then end with it, and answers that are ready
/// together leave in one write.
#[derive(Clone, Default)]
struct Handlers {
    added: Arc<Mutex<Vec<BoxFuture<'static, ()>>>>,
}

impl Handlers {
    /// Never resolves.
    async fn run(self) {
        let mut running = FuturesUnordered::new();
        std::future::poll_fn(|context| {
            running.extend(self.added.lock().unwrap_or_else(PoisonError::into_inner).drain(..));
            while !running.is_empty() && running.poll_next_unpin(context).is_ready() {}
            Poll::<()>::Pending
        })
        .await;
    }
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Handlers {
    fn execute(&self, handler: F) {
        self.added.lock().unwrap_or_else(PoisonError::into_inner).push(handler.boxed());
    }
}
