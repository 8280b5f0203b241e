//! Helpers for JSON, streamed and server-sent event responses.

pub(crate) use crate::declaration::PLAIN_TEXT;
use futures::stream::BoxStream;
use serde::Serialize;
use warp::Reply as _;
use warp::http::{HeaderName, HeaderValue, StatusCode, header};
use warp::reply::Response;

use crate::problem::{Code, Problem};

pub type Answer = Result<Response, Problem>;

pub fn json(status: StatusCode, value: &impl Serialize) -> Answer {
    let body = serde_json::to_vec(value).map_err(Problem::internal)?;
    let mut response = with_content_type(Response::new(body.into()), "application/json");
    *response.status_mut() = status;
    Ok(response)
}

pub(crate) fn with_content_type(mut response: Response, content_type: &'static str) -> Response {
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Sets a header. Does nothing if `value` is not a valid header value.
pub fn set_header(response: &mut Response, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}

pub fn stream<B, E>(body: BoxStream<'static, Result<B, E>>, content_type: &'static str) -> Response
where
    B: Into<bytes::Bytes> + 'static,
    E: std::error::Error + Send + Sync + 'static,
{
    // The mutex makes the stream `Sync`, which warp demands of a response body.
    let mut body = parking_lot::Mutex::new(body);
    let body = futures::stream::poll_fn(move |context| body.get_mut().as_mut().poll_next(context));
    with_content_type(warp::reply::stream(body).into_response(), content_type)
}

/// Builds a response from server-sent events that are already formatted.
pub(crate) fn event_stream(events: BoxStream<'static, Result<String, std::convert::Infallible>>) -> Response {
    let mut response = stream(events, "text/event-stream");
    set_header(&mut response, header::CACHE_CONTROL, "no-cache");
    response
}

#[must_use]
pub fn problem(problem: Problem) -> Response {
    let body = serde_json::to_vec(&problem).unwrap_or_default();
    let mut response = Response::new(body.into());
    *response.status_mut() = problem.code.status();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
    if let Some(seconds) = problem.code.retry_after() {
        headers.insert(header::RETRY_AFTER, HeaderValue::from_static(seconds));
    }
    if problem.code == Code::Unauthorized {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"troupe\""));
    }
    response
}
