//! Serves one connection with HTTP/1.1 or HTTP/2, whichever the client begins with.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::future::{BoxFuture, Either};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt, TryFutureExt};
use hyper::body::{Body as _, Incoming};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tower_service::Service;
use warp::http::{HeaderMap, HeaderValue, Method, Request, Version, header};
use warp::reply::Response;

use super::activity::Activity;
use super::bodies::{Exchange, RequestBody, ResponseBody};
use super::slots::ConnectionSlot;

/// Limits the headers of a request, and what is buffered of its response.
const BUFFER_BYTES: usize = 64 * 1024;
/// An HTTP/2 client with more requests than this waits, or opens another connection.
const MAX_STREAMS: u32 = 256;
/// Pings find a client that has vanished while its streams wait for it.
const PING_INTERVAL: Duration = Duration::from_secs(60);
const PING_TIMEOUT: Duration = Duration::from_secs(300);
/// How long an idle HTTP/2 client has to confirm the end. A request that is already on its way is still served.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// What a port answers.
pub(super) trait Site: Clone + Send + Sync + 'static {
    /// Builds the service that handles the requests of one connection.
    fn service(self, peer: SocketAddr) -> impl RequestService;

    fn body_timeout(&self) -> Duration;

    /// Answers an HTTP/2 request for which the connection limits have no room.
    fn refuse_over_limit(&self, headers: &HeaderMap) -> Response;
}

pub(super) trait RequestService:
    Service<Request<RequestBody>, Response = Response, Error = Infallible, Future: Send> + Clone + Send + 'static
{
}

impl<S> RequestService for S where
    S: Service<Request<RequestBody>, Response = Response, Error = Infallible, Future: Send>
        + Clone
        + Send
        + 'static
{
}

/// Serves requests until the client leaves, sends none for `timeout`, or has its answers after `shutdown`.
pub(super) async fn serve(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    remote: SocketAddr,
    slot: ConnectionSlot,
    site: impl Site,
    timeout: Duration,
    shutdown: CancellationToken,
) {
    let client = Arc::clone(&slot.client);
    let activity = Arc::new(Activity::new(slot));
    let handlers = Handlers::default();
    let mut builder = auto::Builder::new(handlers.clone());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(timeout).max_buf_size(BUFFER_BYTES);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(BUFFER_BYTES as u32)
        .max_send_buf_size(BUFFER_BYTES);
    let service = site.clone().service(remote);
    let requests = activity.clone();
    let service =
        hyper::service::service_fn(move |mut request: Request<Incoming>| {
            let exchange = Exchange::begin(&client, request.body());
            if request.version() != Version::HTTP_2 {
                // From here on, hyper's timeout for headers applies.
                requests.disable_idle_timeout();
                let response =
                    service.clone().call(request.map(|body| RequestBody::http1(body, Arc::clone(&exchange))));
                return Either::Left(response.map_ok(|response: Response| {
                    response.map(|body| ResponseBody::new(body, None, exchange))
                }));
            }
            set_host(&mut request);
            let is_head = request.method() == Method::HEAD;
            let open = requests.try_open_request().map(Arc::new);
            let (head, body) = request.into_parts();
            let (body, unread) =
                RequestBody::http2(body, Arc::clone(&exchange), Instant::now() + site.body_timeout());
            let response = if open.is_some() {
                service.clone().call(Request::from_parts(head, body)).boxed()
            } else {
                metrics::counter!(crate::telemetry::HTTP_REFUSED).increment(1);
                std::future::ready(Ok(site.refuse_over_limit(&head.headers))).boxed()
            };
            Either::Right(async move {
                let response: Response = response.await?;
                unread.discard().await;
                let response = if is_head { without_body(response) } else { response };
                Ok::<_, Infallible>(response.map(|body| ResponseBody::new(body, open, exchange)))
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
            running.extend(self.added.lock().drain(..));
            while !running.is_empty() && running.poll_next_unpin(context).is_ready() {}
            Poll::<()>::Pending
        })
        .await;
    }
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Handlers {
    fn execute(&self, handler: F) {
        self.added.lock().push(handler.boxed());
    }
}
