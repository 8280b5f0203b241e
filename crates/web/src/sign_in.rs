//! Signs browsers in and out, and reads their cookie.

use api::operations::sessions::{self, SignedIn};
use api::request::Request;
use api::{Answer, Api, Code, Problem};
use domain::Right;
use domain::limits::SESSION_MILLIS;
use maud::html;
use warp::http::{Method, StatusCode, header};
use warp::reply::Response;

use crate::html::Page;
use crate::reply;
use crate::visit::{Form, Visit, form_value, request_url, url};

/// Size limit for the sign-in form. It is small because the form needs no authentication.
const MAX_FORM_BYTES: u64 = 4096;

/// Returns the session cookie's name. It includes the cluster id, because browsers share cookies between all
/// ports of a host.
fn cookie_name(api: &Api) -> String {
    format!("troupe_{:08x}", api.queries(None).cluster_id().map_or(0, |cluster| cluster.0 as u32))
}

pub(super) async fn session(api: &Api, request: &Request) -> Result<Option<SignedIn>, Problem> {
    let start = cookie_name(api) + "=";
    // Decode lossily, because other programs on this host may set cookies that are not ASCII.
    let lines =
        request.headers.get_all(header::COOKIE).iter().map(|line| String::from_utf8_lossy(line.as_bytes()));
    let cookies = lines.collect::<Vec<_>>().join(";");
    let Some(code) = cookies.split(';').find_map(|cookie| cookie.trim().strip_prefix(&start)) else {
        return Ok(None);
    };
    Ok(sessions::find(api, code).await?.filter(|found| found.session.link_until.is_none()))
}

/// Redirects to the sign-in form, which later returns the browser to the requested page.
pub(super) fn redirect_to_sign_in(request: &Request) -> Response {
    let next = if request.method == Method::POST { String::new() } else { request_url(request) };
    reply::redirect(&url("/sign-in", [("next", if next == "/" { "" } else { &next })]))
}

/// Returns the path to open after signing in. Only local paths are allowed; browsers treat a leading `//` or
/// `/\` as the start of a host name.
fn next_path(request: &Request) -> &str {
    let path = form_value(&request.query, "next");
    let is_plain = path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    if is_plain && path.starts_with('/') && !path.starts_with("//") { path } else { "/" }
}

pub(super) async fn page(api: &Api, request: &Request) -> Answer {
    let is_signed_in = session(api, request).await?.is_some();
    Ok(if is_signed_in { reply::redirect(next_path(request)) } else { form(request, None) })
}

fn form(request: &Request, error: Option<&str>) -> Response {
    let body = html! {
        form.card.dialog method="post" action=(url("/sign-in", [("next", next_path(request))])) {
            h1 { "Sign in" }
            @if let Some(error) = error { p.notice.failed role="alert" { (error) } }
            label.field {
                "API token"
                input type="password" name="token" autocomplete="current-password" required autofocus;
            }
            button.primary { "Sign in" }
            p.muted {
                "Ask an administrator for a token. If your command line has one, "
                code { "troupe ui" } " prints a link that signs you in."
            }
        }
    };
    let status = if error.is_some() { StatusCode::FORBIDDEN } else { StatusCode::OK };
    // Make the page live, so that it continues automatically when the user signs in from another tab.
    let page = Page { is_live: error.is_none(), ..Page::new(None, "Sign in", body) };
    reply::with_status(reply::page(&page, None), status)
}

/// Detects a cross-site form post. Falls back to `Origin`, because browsers send `Sec-Fetch-Site` only over
/// HTTPS and to localhost.
fn is_from_another_site(api: &Api, request: &Request) -> bool {
    match (request.header("sec-fetch-site"), request.header("origin")) {
        (Some(site), _) => site != "same-origin",
        (None, Some(origin)) => {
            let is_direct = origin.split_once("://").map(|(_, host)| host) == request.header("host");
            !is_direct && origin != api.http.public_url.trim_end_matches('/')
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
    match api.authorize_secret(fields.get("token"), Right::Read, "sign-in") {
        Ok(caller) => Ok(set_cookie(api, request, &sessions::open(api, &caller, None, None).await?)),
        Err(problem) => Ok(form(request, Some(&format!("Cannot sign in: {problem}.")))),
    }
}

pub(super) async fn with_link(api: &Api, request: &Request, code: &str) -> Answer {
    // A HEAD request, as from a link checker, must not consume the one-time link.
    if request.method == Method::HEAD {
        return session(api, request)
            .await?
            .map_or_else(|| Ok(redirect_to_sign_in(request)), |_| Err(reply::no_page()));
    }
    let link = sessions::find(api, code).await?.filter(|found| found.session.link_until.is_some());
    match (link, session(api, request).await?) {
        // Refuse, so that somebody else's link cannot silently switch the user to another identity.
        (Some(link), Some(own)) if link.caller.token != own.caller.token => {
            let why = "you are signed in with another token; sign out, then open this link again";
            Err(Problem::new(Code::Conflict, why))
        }
        (Some(link), _) => {
            Ok(set_cookie(api, request, &sessions::open(api, &link.caller, None, Some(link.key)).await?))
        }
        (None, Some(_)) => Ok(reply::redirect(next_path(request))),
        (None, None) => Ok(form(request, Some("This link has been used or has expired."))),
    }
}

/// Sets the session cookie and redirects to the next page. An empty `code` removes the cookie.
fn set_cookie(api: &Api, request: &Request, code: &str) -> Response {
    let public_host = api.http.public_url.trim_end_matches('/').strip_prefix("https://");
    let is_https = api.http.is_tls()
        || request.header("x-forwarded-proto") == Some("https")
        || public_host.is_some_and(|host| request.header("host") == Some(host));
    let (name, secure) = (cookie_name(api), if is_https { "; Secure" } else { "" });
    let seconds = if code.is_empty() { 0 } else { SESSION_MILLIS / 1000 };
    // Use `SameSite=Lax`, so that users who follow a link from the forge are still signed in.
    let cookie = format!("{name}={code}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}");
    reply::with_header(reply::redirect(next_path(request)), header::SET_COOKIE, &cookie)
}

pub(super) async fn sign_out(visit: &Visit) -> Answer {
    sessions::close(&visit.api, &visit.signed_in.caller, visit.signed_in.key).await?;
    Ok(set_cookie(&visit.api, &visit.request, ""))
}

/// Creates a sign-in link that app.js uses to fail over to another node. The link expires with this session.
pub(super) async fn failover_link(visit: &Visit) -> Answer {
    let SignedIn { key, session, caller } = &visit.signed_in;
    let link = sessions::link(&visit.api, caller, session.expires_at, Some(*key)).await?;
    api::response::json(StatusCode::CREATED, &link)
}
