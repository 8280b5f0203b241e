//! Creates a GitHub App from a manifest. The browser posts the manifest to GitHub, and comes back with a code.
//!
//! Meanwhile the connection's settings wait in a cookie. `state` is the session's signature of that cookie, so nobody
//! else can bring a code back or change the settings.

use api::dto;
use api::operations::connections::{ManifestForm, PutConnection, manifest_form};
use api::{Answer, Code, Problem};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use maud::html;

use super::connection_form::unused_name;
use super::{CONNECTIONS, connections};
use crate::cookies::{Cookie, is_on_host_of};
use crate::forms;
use crate::html::widgets::warnings;
use crate::html::{Page, Section};
use crate::visit::{Form, Visit};

const RETURN_PATH: &str = "/connections/github-app";
/// Lasts as long as GitHub's code: one hour.
const PENDING: Cookie = Cookie { suffix: "_app", path: RETURN_PATH, seconds: 3600 };
/// Browsers drop a cookie of more than 4096 bytes.
const MAX_COOKIE_BYTES: usize = 3900;

fn signed_text(cookie: &str) -> String {
    format!("github-app {cookie}")
}

pub(super) async fn begin(
    visit: &Visit,
    name: String,
    settings: &dto::PutConnection,
    owner: Option<String>,
) -> Answer {
    let first_group = settings.groups.iter().flatten().next();
    let owner = owner.as_deref().or_else(|| first_group?.trim_start_matches('@').split('/').next());
    let cookie = URL_SAFE_NO_PAD.encode(serde_json::to_vec(&(&name, settings)).map_err(Problem::internal)?);
    if cookie.len() > MAX_COOKIE_BYTES {
        return Err(Problem::invalid(
            "groups",
            "too many for this form; begin with a few, and add the others afterwards",
        ));
    }
    let state = visit.signature(&signed_text(&cookie));
    let ManifestForm { action, personal_action, gets_webhooks, manifest } =
        manifest_form(&visit.api, &name, settings, owner, (RETURN_PATH, &state)).await?;
    let origin = url::Url::parse(&action)
        .map_err(|error| Problem::invalid("url", error))?
        .origin()
        .ascii_serialization();
    let title = "Create the GitHub App";
    let base = visit.api.connector.base_url();
    // This form goes to another site, so it must not contain the CSRF token.
    let body = html! {
        form.card.dialog method="post" action=(action) {
            h1 { (title) }
            p {
                b { (origin) } " asks you to confirm a new App" @if let Some(owner) = owner { " of " b { (owner) } } ". "
                "It then sends you back with the App's credentials. "
                @if gets_webhooks {
                    "Its webhooks go to " code { (base) } "."
                } @else {
                    "GitHub cannot send webhooks to " code { (base) } ", so Troupe will fetch them, which takes some seconds. "
                    "To receive them, first set " code { "http.public_url" } " to an address that GitHub reaches."
                }
            }
            @if !is_on_host_of(&base, &visit.request) {
                p.notice.held {
                    span { "If your browser's address does not begin with " (base) ", " a href={ (base) (CONNECTIONS.path) } { "start again there" } "." }
                }
            }
            input type="hidden" name="manifest" value=(manifest);
            div.actions {
                @if let Some(personal) = &personal_action {
                    button.primary { "Create App for an organisation" }
                    button formaction=(personal) { "Create App for my account" }
                } @else {
                    button.primary { "Create App on GitHub" }
                }
                a.button href=(CONNECTIONS.path) { "Back" }
            }
        }
    };
    let page = Page { form_origin: Some(origin), ..Page::new(Section::Admin, title, body) };
    Ok(PENDING.set(&visit.api, &visit.request, &cookie, visit.show(&page)))
}

fn pending_settings(visit: &Visit) -> Option<(String, dto::PutConnection)> {
    let cookie = PENDING.read(&visit.api, &visit.request)?;
    let is_own = visit.has_signed(&signed_text(&cookie), visit.query("state"));
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(cookie).ok().filter(|_| is_own)?).ok()
}

pub(crate) async fn finish(visit: &Visit) -> Answer {
    let why = "this session did not ask for this App, or took more than an hour; if GitHub has created the App, \
               delete it there, and add the connection again";
    let (name, mut settings) = pending_settings(visit).ok_or_else(|| Problem::new(Code::Forbidden, why))?;
    settings.manifest_code = Some(visit.query("code").to_owned());
    let connection = unused_name(visit, &name).await?;
    let added = visit.post(PutConnection { connection }, &Form::default(), &settings).await?;
    let body = html! {
        (warnings(&added.warnings))
        p { "One step is left: install the App for the repositories that Troupe may build." }
        @if let Some(url) = &added.install_url { (connections::install_button(url)) }
    };
    let response =
        forms::result(visit, Section::Admin, &format!("{name} is connected"), body, CONNECTIONS.path);
    Ok(PENDING.clear(&visit.api, &visit.request, response))
}
