//! Helpers for the job services' HTTP responses, including JSON bodies and range downloads.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use chrono::{DateTime, SecondsFormat};
use domain::Timestamp;
use futures::TryStreamExt;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, HeaderName, RANGE};
use http::{HeaderValue, Method, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use storage::blobs::ByteStream;

use crate::request::Request;

pub(crate) type Response = http::Response<UnsyncBoxBody<Bytes, io::Error>>;

pub(crate) fn empty(status: StatusCode) -> Response {
    let mut response = Response::default();
    *response.status_mut() = status;
    response
}

pub(crate) fn whole(status: StatusCode, content_type: &str, body: impl Into<Bytes>) -> Response {
    let body = Full::new(body.into()).map_err(|never| match never {}).boxed_unsync();
    with_header(empty(status).map(|_| body), CONTENT_TYPE, content_type)
}

pub(crate) fn json(value: &serde_json::Value) -> Response {
    whole(StatusCode::OK, "application/json", value.to_string())
}

pub(crate) fn stream(content_type: &str, bytes: ByteStream) -> Response {
    let body = StreamBody::new(bytes.map_ok(Frame::data)).boxed_unsync();
    with_header(Response::new(body), CONTENT_TYPE, content_type)
}

/// Adds a header. A value with control characters is silently dropped.
pub(crate) fn with_header(mut response: Response, name: HeaderName, value: &str) -> Response {
    response.headers_mut().extend(HeaderValue::from_str(value).map(|value| (name, value)));
    response
}

/// Responds to a `GET` or `HEAD` request for content of `size` bytes, honouring a range header. `read`
/// supplies the bytes.
pub(crate) async fn download<F>(
    request: &Request,
    size: u64,
    read: impl FnOnce(Range<u64>) -> F,
) -> io::Result<Response>
where
    F: Future<Output = io::Result<ByteStream>>,
{
    if request.0.method() == Method::HEAD {
        return Ok(with_header(empty(StatusCode::OK), CONTENT_LENGTH, &size.to_string()));
    }
    // Azure clients send the range in `x-ms-range`.
    let header = request.header(HeaderName::from_static("x-ms-range")).or_else(|| request.header(RANGE));
    let part = header.and_then(|header| parse_range(header, size));
    if part.as_ref().is_some_and(Range::is_empty) {
        return Ok(with_header(
            empty(StatusCode::RANGE_NOT_SATISFIABLE),
            CONTENT_RANGE,
            &format!("bytes */{size}"),
        ));
    }
    let Range { start, end } = part.clone().unwrap_or(0..size);
    let mut response = stream("application/octet-stream", read(start..end).await?);
    if part.is_some() {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        response = with_header(response, CONTENT_RANGE, &format!("bytes {start}-{}/{size}", end - 1));
    }
    Ok(with_header(response, CONTENT_LENGTH, &(end - start).to_string()))
}

/// Parses a `Range` header. Returns None unless it is a single byte range; HTTP lets a server ignore other
/// forms.
fn parse_range(header: &str, size: u64) -> Option<Range<u64>> {
    Some(match header.strip_prefix("bytes=")?.split_once('-')? {
        ("", length) => size.saturating_sub(length.parse().ok()?)..size,
        (first, "") => first.parse().ok()?..size,
        (first, last) => first.parse().ok()?..last.parse::<u64>().ok()?.saturating_add(1).min(size),
    })
}

pub(crate) fn rfc3339(at: Timestamp) -> String {
    let time = DateTime::from_timestamp_millis(at.0 as i64).unwrap_or_default();
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}
