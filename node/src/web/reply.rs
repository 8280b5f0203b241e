//! Turns pages into responses, with the headers that protect them.

use maud::html;
use pages::{Page, Viewer, assets};
use warp::http::{HeaderName, HeaderValue, StatusCode, header};
use warp::reply::Response;

use crate::api::request::Request;
use crate::api::{Answer, Problem};

/// Allows only this node's own files. The other nodes follow at the end, so that app.js can find a live one.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'; connect-src 'self'";

pub(super) fn with(mut response: Response, name: HeaderName, value: &str) -> Response {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
    response
}

pub(super) fn with_status(mut response: Response, status: StatusCode) -> Response {
    *response.status_mut() = status;
    response
}

pub(super) fn text(content_type: &str, body: String) -> Response {
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-store"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::REFERRER_POLICY, "same-origin"),
    ];
    headers
        .into_iter()
        .fold(Response::new(body.into()), |response, (name, value)| with(response, name, value))
}

pub(super) fn page(page: &Page, viewer: Option<&Viewer>) -> Response {
    let peers = viewer.into_iter().flat_map(|viewer| &viewer.peers);
    let policy = peers.fold(POLICY.to_owned(), |policy, peer| format!("{policy} {peer}/healthz"));
    with(text("text/html; charset=utf-8", page.render(viewer)), header::CONTENT_SECURITY_POLICY, &policy)
}

pub(super) fn redirect(path: &str) -> Response {
    with_status(with(text("text/plain", String::new()), header::LOCATION, path), StatusCode::SEE_OTHER)
}

pub(super) fn error(problem: &Problem, viewer: Option<&Viewer>) -> Response {
    let status = problem.code.status();
    let title = match status {
        StatusCode::NOT_FOUND => "Not found",
        StatusCode::FORBIDDEN => "Not allowed",
        StatusCode::SERVICE_UNAVAILABLE => "Try again in a moment",
        _ => "That did not work",
    };
    let body = html! {
        div.card.dialog { h1 { (title) } p { (problem.detail) } p { a href="/" { "Go to the overview" } } }
    };
    with_status(page(&Page::new(None, title, body), viewer), status)
}

pub(super) fn asset(request: &Request, name: &str) -> Answer {
    let asset = assets::find(name).ok_or_else(super::no_page)?;
    // During an upgrade the page may have come from a node with another version.
    let is_wanted = request.param("v")? == Some(asset.version());
    let keep = if is_wanted { "public, max-age=31536000, immutable" } else { "no-store" };
    Ok(with(text(asset.content_type, asset.text.to_owned()), header::CACHE_CONTROL, keep))
}
