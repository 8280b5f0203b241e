//! Signs a person in through a connection: sends the browser to the provider, and takes it back.

use api::operations::sign_in as provider;
use api::request::Request;
use api::{Answer, Api};
use warp::reply::Response;

use crate::cookies::{Cookie, is_on_host_of};
use crate::visit::{encode, form_value, url};
use crate::{reply, sign_in};

/// Holds the challenge and the page to open afterwards, separated by a dot.
const PENDING: Cookie = Cookie { suffix: "_login", path: "/login", seconds: 15 * 60 };
/// Browsers drop a cookie of more than 4096 bytes.
const MAX_NEXT_BYTES: usize = 3000;

pub(super) async fn begin(api: &Api, request: &Request, connection: &str) -> Answer {
    let next = sign_in::next_path(request);
    // `moved` ends the redirects behind a proxy that rewrites `Host`.
    let sign_in_url = api.connector.sign_in_url(connection);
    if !is_on_host_of(&sign_in_url, request) && form_value(&request.query, "moved").is_empty() {
        let there = format!("{sign_in_url}/login/{}", encode(connection));
        return Ok(reply::redirect(&url(&there, [("next", next), ("moved", "true")])));
    }
    Ok(match provider::begin(api, connection).await {
        Ok(redirect) => go_to_provider(api, request, redirect, next),
        Err(problem) => sign_in::refusal(api, request, next, &problem),
    })
}

fn go_to_provider(api: &Api, request: &Request, redirect: provider::Redirect, next: &str) -> Response {
    let next = Some(encode(next)).filter(|next| next.len() <= MAX_NEXT_BYTES).unwrap_or_default();
    PENDING.set(api, request, &format!("{}.{next}", redirect.challenge), reply::redirect(&redirect.url))
}

pub(super) async fn finish(api: &Api, request: &Request, connection: &str) -> Answer {
    let pending = PENDING.read(api, request).unwrap_or_default();
    let (challenge, next) = pending.split_once('.').unwrap_or_default();
    let next = percent_encoding::percent_decode_str(next).decode_utf8_lossy();
    let next = sign_in::local_path(&next);
    let response = match Box::pin(provider::finish(api, connection, challenge, request)).await {
        Ok(provider::Finished::Again(redirect)) => return Ok(go_to_provider(api, request, redirect, next)),
        Ok(provider::Finished::SignedIn(code)) => sign_in::enter(api, request, &code, next),
        Err(problem) => sign_in::refusal(api, request, next, &problem),
    };
    Ok(PENDING.clear(api, request, response))
}
