//! Signs browsers in and out, and reads their cookie.

use std::sync::Arc;

use api::auth::Caller;
use api::operations::sessions::{self, SignedIn};
use api::operations::sign_in::record_refusal;
use api::request::Request;
use api::{Answer, Api, Code, Problem};
use domain::limits::SESSION_MILLIS;
use maud::html;
use warp::http::{Method, StatusCode};
use warp::reply::Response;

use crate::cookies::Cookie;
use crate::html::{Page, Viewer};
use crate::reply;
use crate::visit::{Form, Visit, form_value, request_url, url};

/// Size limit for the sign-in form. It is small because the form needs no authentication.
const MAX_FORM_BYTES: u64 = 4096;

const SESSION: Cookie = Cookie { suffix: "", path: "/", seconds: SESSION_MILLIS / 1000 };

pub(super) async fn session(api: &Api, request: &Request) -> Result<Option<SignedIn>, Problem> {
    let Some(code) = SESSION.read(api, request) else { return Ok(None) };
    Ok(sessions::find(api, &code, request.address).await?.filter(|found| found.session.link_until.is_none()))
}

/// Ends a session whose cookie has crossed a network in the clear. Releases before 0.7 set such cookies.
pub async fn end_exposed_session(api: &Api, request: &Request, response: Response) -> Answer {
    let Some(SignedIn { key, caller, .. }) = session(api, request).await? else { return Ok(response) };
    sessions::close(api, &caller, key).await?;
    Ok(SESSION.clear(api, request, response))
}

/// Returns the URL of the sign-in form, which later returns the browser to the requested page.
pub(super) fn url_for(request: &Request) -> String {
    let next = if request.method == Method::POST { String::new() } else { request_url(request) };
    url("/sign-in", [("next", if next == "/" { "" } else { &next })])
}

pub(super) fn redirect_to_sign_in(request: &Request) -> Response {
    reply::redirect(&url_for(request))
}

/// Returns the path to open after signing in.
pub(super) fn next_path(request: &Request) -> &str {
    local_path(form_value(&request.query, "next"))
}

/// Returns `/` unless the path is local. Browsers treat a leading `//` or `/\` as the start of a host name.
pub(super) fn local_path(path: &str) -> &str {
    let is_plain = path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    if is_plain && path.starts_with('/') && !path.starts_with("//") { path } else { "/" }
}

pub(super) async fn page(api: &Api, request: &Request) -> Answer {
    // Somebody whose roles cannot be confirmed may want to sign in with a token.
    let is_signed_in = matches!(session(api, request).await, Ok(Some(_)));
    let next = next_path(request);
    Ok(if is_signed_in { reply::redirect(next) } else { form(api, request, next, None) })
}

fn form(api: &Api, request: &Request, next: &str, error: Option<&str>) -> Response {
    let queries = api.queries(Some(&Caller::anonymous()));
    let connections: Vec<_> = queries.connection_names().map(|(name, _)| name).collect();
    let only_tokens = connections.is_empty();
    let token_form = html! {
        form.stack method="post" action=(url("/sign-in", [("next", next)])) {
            label.field {
                "API token"
                input type="password" name="token" autocomplete="current-password" required autofocus[only_tokens];
            }
            button.primary[only_tokens] { "Sign in" }
            p.muted {
                "Ask an administrator for a token. If your command line has one, "
                code { "troupe ui" } " prints a link that signs you in. Root on a peer gets one with "
                code { "troupe login --local" } "."
            }
        }
    };
    let body = html! {
        div.card.dialog {
            h1 { "Sign in" }
            @if let Some(error) = error { p.notice.failed role="alert" { (error) } }
            @for name in connections {
                a.button.primary href=(url(&format!("/login/{name}"), [("next", next)])) { "Sign in with " (name) }
            }
            @if only_tokens { (token_form) } @else {
                details open[request.method == Method::POST] { summary.muted { "Use an API token" } (token_form) }
            }
        }
    };
    let status = if error.is_some() { StatusCode::FORBIDDEN } else { StatusCode::OK };
    // Make the page live, so that it continues automatically when the user signs in from another tab.
    let page = Page { is_live: error.is_none(), ..Page::new(None, "Sign in", body) };
    reply::with_status(reply::page(&page, &Viewer::Unknown), status)
}

/// Shows the sign-in page with the reason why signing in failed.
pub(super) fn refusal(api: &Api, request: &Request, next: &str, problem: &Problem) -> Response {
    form(api, request, next, Some(&format!("Cannot sign in: {problem}.")))
}

/// Detects a cross-site form post. Falls back to `Origin`, because browsers send `Sec-Fetch-Site` only over
/// HTTPS and to localhost.
fn is_from_another_site(api: &Api, request: &Request) -> bool {
    match (request.header("sec-fetch-site"), request.header("origin")) {
        (Some(site), _) => site != "same-origin",
        (None, Some(origin)) => {
            let is_direct = origin.split_once("://").map(|(_, host)| host) == request.header("host");
            !is_direct && origin != api.public_origin_and_path().0
        }
        (None, None) => false,
    }
}

pub(super) async fn with_token(api: &Api, request: &mut Request) -> Answer {
    if is_from_another_site(api, request) {
        let why = "this form was sent from another site; if Troupe is behind a proxy, set http.public_url";
        return Err(Problem::new(Code::Forbidden, why));
    }
    let fields = Form::read(api, request, MAX_FORM_BYTES).await?;
    let next = next_path(request);
    match api.authenticate_secret(fields.get("token"), request.address, "sign-in").await {
        Ok(caller) => Ok(enter(api, request, &sessions::open(api, &caller, None, None).await?, next)),
        Err(problem) => {
            record_refusal(api, Arc::default(), request.address, &problem).await;
            Ok(refusal(api, request, next, &problem))
        }
    }
}

pub(super) async fn with_link(api: &Api, request: &Request, code: &str) -> Answer {
    // A HEAD request, as from a link checker, must not consume the one-time link.
    if request.method == Method::HEAD {
        return session(api, request)
            .await?
            .map_or_else(|| Ok(redirect_to_sign_in(request)), |_| Err(reply::no_page()));
    }
    let next = next_path(request);
    let link =
        sessions::find(api, code, request.address).await?.filter(|found| found.session.link_until.is_some());
    match (link, session(api, request).await.unwrap_or(None)) {
        // Refuse, so that somebody else's link cannot silently switch the user to another identity.
        (Some(link), Some(own)) if link.caller.token != own.caller.token => {
            let why = "you are signed in with another token; sign out, then open this link again";
            Err(Problem::new(Code::Conflict, why))
        }
        (Some(link), _) => {
            Ok(enter(api, request, &sessions::open(api, &link.caller, None, Some(link.key)).await?, next))
        }
        (None, Some(_)) => Ok(reply::redirect(next)),
        (None, None) => {
            let problem = Problem::new(Code::Unauthorized, "the sign-in link has been used or has expired");
            record_refusal(api, Arc::default(), request.address, &problem).await;
            Ok(form(api, request, next, Some("This link has been used or has expired.")))
        }
    }
}

/// Sets the session cookie and redirects to the next page.
pub(super) fn enter(api: &Api, request: &Request, code: &str, next: &str) -> Response {
    SESSION.set(api, request, code, reply::redirect(next))
}

pub(super) async fn sign_out(visit: &Visit) -> Answer {
    sessions::close(&visit.api, &visit.caller, visit.session()?.key).await?;
    Ok(SESSION.clear(&visit.api, &visit.request, reply::redirect(next_path(&visit.request))))
}

/// Creates a sign-in link that app.js uses to fail over to another node. The link expires with this session.
pub(super) async fn failover_link(visit: &Visit) -> Answer {
    let SignedIn { key, session, caller } = visit.session()?;
    let link = sessions::link(&visit.api, caller, session.expires_at, Some(*key)).await?;
    api::response::json(StatusCode::CREATED, &link)
}
