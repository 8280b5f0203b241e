//! The HTTP listener. Routes each request to the API or the web pages, in a tracing span with the request id.

mod accept;
mod access_log;
mod activity;
mod bodies;
mod exposed;
mod forward;
mod metrics_page;
mod protocols;
mod request_id;
pub(crate) mod slots;
pub(crate) mod tls;

pub use accept::{Destination, serve, serve_links};
pub use forward::{Forwarder, NotReady};
pub use metrics_page::MetricsPage;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use tracing::Instrument as _;
use warp::Filter;
use warp::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use warp::path::FullPath;
use warp::reply::Response;

use access_log::AccessEntry;
use api::request::{Channel, Request, boxed};
use api::{Api, Problem};
use protocols::{RequestService, Site};

/// Runs before each request. Its result is dropped once the request has its answer's headers.
pub type RequestHook = Box<dyn Fn() -> BoxFuture<'static, Box<dyn Send>> + Send + Sync>;

/// The request router for the API and the web pages, shared by all connections.
#[derive(Clone)]
pub struct Routes {
    api: Arc<Api>,
    metrics: Arc<RequestMetrics>,
    has_access_log: bool,
    channel: Channel,
    pub hook: Arc<OnceLock<RequestHook>>,
}

impl Routes {
    #[must_use]
    pub fn new(api: Api, log: &crate::config::Log) -> Self {
        Self {
            api: Arc::new(api),
            metrics: Arc::new(RequestMetrics::new()),
            has_access_log: log.access,
            channel: Channel::Exposed,
            hook: Arc::default(),
        }
    }

    /// Returns the routes for one connection.
    fn over(self, channel: Channel) -> Self {
        Self { channel, ..self }
    }
}

impl Site for Routes {
    fn service(self, peer: SocketAddr) -> impl RequestService {
        let Self { api, metrics, has_access_log, channel, hook } = self;
        let query = warp::query::raw().or(warp::any().map(String::new)).unify();
        let filter = warp::any()
            .and(warp::method())
            .and(warp::path::full())
            .and(query)
            .and(warp::header::headers_cloned())
            .and(warp::body::stream())
            .then(move |method: Method, path: FullPath, query: String, headers: HeaderMap, body| {
                let api = api.clone();
                let metrics = metrics.clone();
                let started = Instant::now();
                let id = request_id::take_or_generate(&headers);
                let own_path = web::path_prefix::strip(&api.public_origin_and_path().1, path.as_str());
                let prefix_length = path.as_str().len() - own_path.len();
                let request = Request::new(method.clone(), own_path, &query, headers, boxed(body))
                    .map(|request| request.with_peer(peer.ip(), &api.http.proxies).over(channel));
                let hook = hook.get().map(|hook| hook());
                // Each layer of warp and hyper would copy this large future if it were not boxed.
                async move {
                    let _guard = match hook {
                        Some(hook) => Some(hook.await),
                        None => None,
                    };
                    // Use an error-level span, so that warnings still carry the id when `log.level` is
                    // "warn".
                    let span = tracing::error_span!("request", request_id = %id);
                    let mut response = match request {
                        Err(problem) => api::response::problem(problem),
                        Ok(request) if channel == Channel::Exposed => {
                            let separator = if query.is_empty() { "" } else { "?" };
                            let target = format!("{}{separator}{query}", path.as_str());
                            Box::pin(exposed::route(&api, request, &target, peer.ip())).instrument(span).await
                        }
                        Ok(request) => route(&api, request).instrument(span).await,
                    };
                    exposed::mark(channel, response.headers_mut());
                    add_headers(&api, &id, response.headers_mut());
                    let status = response.status();
                    let duration = started.elapsed();
                    metrics.record(status, duration);
                    if has_access_log {
                        let method = &method;
                        let (prefix, path) = path.as_str().split_at(prefix_length);
                        AccessEntry { request_id: &id, peer, method, prefix, path, status, duration }.write();
                    }
                    response
                }
                .boxed()
            });
        warp::service(filter)
    }

    fn body_timeout(&self) -> Duration {
        self.api.http.body_timeout()
    }

    fn refuse_over_limit(&self, headers: &HeaderMap) -> Response {
        let why = "too many requests are open (http.max_connections, http.max_connections_per_address); \
                   try again later";
        let mut response = api::response::problem(Problem::new(api::Code::Unavailable, why));
        add_headers(&self.api, &request_id::take_or_generate(headers), response.headers_mut());
        response
    }
}

async fn route(api: &Arc<Api>, request: Request) -> Response {
    let mut request = request.with_memory_budget(&api.body_memory);
    api.catch_up_for(&mut request).await;
    let may_be_stale = request.may_be_stale;
    let wants_urls = request.header(api::URLS_HEADER).is_some()
        && request.header("authorization").is_some()
        && request.segments.first().is_some_and(|root| root == "v1");

    let below_prefix =
        |page| async { web::path_prefix::add(&api.public_origin_and_path().1, page).await }.boxed();
    let mut response = if web::serves(&request) {
        below_prefix(web::answer(api.clone(), request).boxed().await).await
    } else {
        let is_api = request.segments.first().is_some_and(|root| root == "v1");
        let wants_page = !is_api && request.header("accept").is_some_and(|types| types.contains("text/html"));
        match api::route(api, request).await {
            Err(problem) if wants_page && problem.code == api::Code::NoRoute => {
                below_prefix(web::not_found()).await
            }
            answer => answer.unwrap_or_else(api::response::problem),
        }
    };

    if wants_urls
        && response.status().is_success()
        && let Some(Ok(urls)) = api.client_urls().map(HeaderValue::try_from)
    {
        response.headers_mut().insert(api::URLS_HEADER, urls);
    }
    if may_be_stale {
        response.headers_mut().insert(api::STALE_HEADER, HeaderValue::from_static("true"));
    }
    response
}

fn add_headers(api: &Api, request_id: &str, headers: &mut HeaderMap) {
    if let Ok(id) = HeaderValue::from_str(request_id) {
        headers.insert(const { HeaderName::from_static(request_id::HEADER) }, id);
    }
    headers.insert(
        const { HeaderName::from_static("x-troupe-index") },
        HeaderValue::from(*api.store.applied().borrow()),
    );
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if api.http.is_tls() {
        headers.insert(header::STRICT_TRANSPORT_SECURITY, HeaderValue::from_static("max-age=31536000"));
    }
}

/// Handles that save looking up the metrics for each request.
struct RequestMetrics {
    by_class: [(u16, metrics::Counter); 4],
    seconds: metrics::Histogram,
}

impl RequestMetrics {
    fn new() -> Self {
        let counter =
            |class| metrics::counter!(crate::telemetry::HTTP_REQUESTS, "class" => format!("{class}xx"));
        Self {
            by_class: [2, 3, 4, 5].map(|class| (class, counter(class))),
            seconds: metrics::histogram!(crate::telemetry::HTTP_SECONDS),
        }
    }

    fn record(&self, status: StatusCode, duration: Duration) {
        if let Some((_, requests)) = self.by_class.iter().find(|(class, _)| *class == status.as_u16() / 100) {
            requests.increment(1);
        }
        self.seconds.record(duration.as_secs_f64());
    }
}
