//! The HTTP listener. Passes each request to the API or to the pages.
//!
//! Must not depend on any route.

mod accept;
pub(crate) mod tls;

pub use accept::serve;

use std::sync::Arc;
use std::time::Instant;

use futures::FutureExt;
use warp::Filter;
use warp::http::{HeaderMap, HeaderValue, Method, Request as HttpRequest, header};
use warp::path::FullPath;
use warp::reply::Response;

use crate::api::request::{Request, boxed};
use crate::api::{self, Api, Problem};
use crate::web;

/// The API and the pages, shared by all connections.
#[derive(Clone)]
pub struct Routes(Arc<Api>);

impl Routes {
    #[must_use]
    pub fn new(api: Api) -> Self {
        Self(Arc::new(api))
    }

    /// A service for one connection.
    pub fn service(
        &self,
    ) -> impl tower_service::Service<
        HttpRequest<hyper::body::Incoming>,
        Response = Response,
        Error = std::convert::Infallible,
        Future: Send,
    > + Clone
    + Send
    + 'static {
        let api = self.0.clone();
        let query = warp::query::raw().or(warp::any().map(String::new)).unify();
        let filter = warp::any()
            .and(warp::method())
            .and(warp::path::full())
            .and(query)
            .and(warp::header::headers_cloned())
            .and(warp::body::stream())
            .then(move |method: Method, path: FullPath, query: String, headers: HeaderMap, body| {
                let request = Request::new(method, path.as_str(), &query, headers, boxed(body));
                answer(api.clone(), request)
            });
        warp::service(filter)
    }
}

async fn answer(api: Arc<Api>, request: Result<Request, Problem>) -> Response {
    let begun = Instant::now();
    let mut response = match request.map(|request| request.within(&api.body_room)) {
        Ok(request) if web::serves(&request) => web::answer(api.clone(), request).boxed().await,
        Ok(request) => api::route(&api, request).await.unwrap_or_else(Problem::into_response),
        Err(problem) => problem.into_response(),
    };
    let headers = response.headers_mut();
    headers.insert("x-troupe-index", HeaderValue::from(*api.store.applied().borrow()));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if api.http.is_tls() {
        headers.insert(header::STRICT_TRANSPORT_SECURITY, HeaderValue::from_static("max-age=31536000"));
    }
    let class = format!("{}xx", response.status().as_u16() / 100);
    metrics::counter!(crate::telemetry::HTTP_REQUESTS, "class" => class).increment(1);
    metrics::histogram!(crate::telemetry::HTTP_SECONDS).record(begun.elapsed().as_secs_f64());
    response
}
