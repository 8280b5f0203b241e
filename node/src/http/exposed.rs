//! What a client gets whose plain HTTP has crossed a network: only answers that need no credential.

use std::net::IpAddr;
use std::sync::Arc;

use api::request::{Channel, Request};
use api::{Api, Code, Problem};
use url::Url;
use warp::Reply as _;
use warp::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use warp::reply::Response;

/// GitLab does not sign a webhook, but sends the secret itself.
const CREDENTIAL_HEADERS: [&str; 2] = ["authorization", "x-gitlab-token"];
const PROXY_HEADERS: [&str; 3] = ["forwarded", "x-forwarded-for", "x-forwarded-proto"];
/// Programs fetch these, and cannot pass a warning about a certificate.
const FEEDS: [&str; 2] = ["badges", "cctray.xml"];

/// Answers like [`super::route`], or tells the client to use HTTPS. `target` is the path and query as they were sent.
pub(super) async fn route(api: &Arc<Api>, mut request: Request, target: &str, peer: IpAddr) -> Response {
    if CREDENTIAL_HEADERS.iter().any(|name| request.headers.contains_key(*name)) {
        return refusal(peer);
    }

    let is_feed = request.segments.first().is_some_and(|root| FEEDS.contains(&root.as_str()));
    if web::serves(&request) && !is_feed {
        let response =
            redirect(&request, target, api.http.listen.ends_with(":80")).unwrap_or_else(|| refusal(peer));
        let ended = web::end_exposed_session(api, &request, response).await;
        return ended.unwrap_or_else(api::response::problem);
    }

    let is_webhook = is_webhook(&request.segments);
    request.headers.remove(header::COOKIE);
    let response = super::route(api, request).await;
    // That answer would ask for a token. A webhook's wrong signature keeps its own explanation.
    let asks_for_token = response.status() == StatusCode::UNAUTHORIZED && !is_webhook;
    if asks_for_token { refusal(peer) } else { response }
}

fn is_webhook(segments: &[String]) -> bool {
    segments.get(1).is_some_and(|kind| kind == "hooks")
        || segments.last().is_some_and(|last| last == "webhook")
}

/// Lets the command line learn from a probe that it must not send its token.
pub(super) fn mark(channel: Channel, headers: &mut HeaderMap) {
    if channel == Channel::Exposed {
        headers.insert(api::NEEDS_HTTPS_HEADER, HeaderValue::from_static("true"));
    }
}

fn refusal(peer: IpAddr) -> Response {
    let why = format!(
        "use https:// instead of http://, so that nobody on the network can read credentials; \
         if {peer} is your proxy, add it to http.proxies"
    );
    api::response::problem(Problem::new(Code::Forbidden, why))
}

/// Sends a browser to the same port with HTTPS. Behind a proxy, that would be a loop or another server.
fn redirect(request: &Request, target: &str, is_on_port_80: bool) -> Option<Response> {
    let is_read = matches!(request.method, Method::GET | Method::HEAD);
    let is_direct = !PROXY_HEADERS.iter().any(|name| request.headers.contains_key(*name));
    if !is_read || !is_direct {
        return None;
    }

    let mut url = Url::parse(&format!("https://{}{target}", request.header("host")?)).ok()?;
    let port = url.port().or(is_on_port_80.then_some(80))?;
    url.set_port(Some(port)).ok()?;
    let mut response = StatusCode::TEMPORARY_REDIRECT.into_response();
    response.headers_mut().insert(header::LOCATION, HeaderValue::from_str(url.as_str()).ok()?);
    Some(response)
}
