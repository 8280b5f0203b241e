//! The forms that add and change a connection. They ask only for what its kind needs.

use api::dto::{self, ConnectionKindName as Kind, ConnectionView, PutConnectionReply};
use api::operations::connections::PutConnection;
use api::settings::catalog;
use api::{Answer, OrProblem as _, Problem};
use maud::{Markup, html};
use serde_json::json;

use super::{CONNECTIONS, connections, github_app};
use crate::forms::{Fields, FormPage, Submit, new_name, warn_or_redirect};
use crate::html::{Page, Section};
use crate::settings::fields::inputs;
use crate::visit::{Form, Visit};

/// Each kind with its name in URLs.
pub(super) const KINDS: [(Kind, &str); 5] = [
    (Kind::Github, "github"),
    (Kind::Gitea, "gitea"),
    (Kind::Forgejo, "forgejo"),
    (Kind::Gitlab, "gitlab"),
    (Kind::Oidc, "oidc"),
];
const CLAIM_FIELDS: &[&str] = &["groups_claim", "scopes"];

fn selected_kind(visit: &Visit) -> Result<Kind, Problem> {
    let found = KINDS.into_iter().find(|(_, name)| *name == visit.query("kind"));
    found
        .map(|(kind, _)| kind)
        .ok_or_else(|| Problem::invalid("kind", "expected github, gitea, forgejo, gitlab or oidc"))
}

pub(crate) fn new_dialog(visit: &Visit) -> Result<Page, Problem> {
    if visit.query("kind").is_empty() {
        let body = html! { div.card.dialog { h1 { "Add a connection" } (connections::kind_buttons()) } };
        return Ok(Page::new(Section::Admin, "Add a connection", body));
    }
    Ok(new_form(visit, selected_kind(visit)?, Fields::STORED))
}

/// The query can fill in the fields that are not secret, so that the command line can link to this form.
fn new_form(visit: &Visit, kind: Kind, fields: Fields<'_>) -> Page {
    let text = |name, label, hint| fields.text(name, label, hint, visit.query(name));
    let name = Some(visit.query("name")).filter(|name| !name.is_empty()).unwrap_or(visit.query("kind"));
    let callback = visit.api.connector.callback_url("NAME");
    let described = |names: &[&str]| {
        let linked: serde_json::Value = names.iter().map(|name| (*name, linked_value(visit, name))).collect();
        inputs(&catalog::CONNECTION, names, &linked, fields)
    };
    let api_url = described(&["api_url"]);
    // Credentials go to the API's address, so a link must not be able to set it unseen.
    let shows_more = fields.is_refused() || !visit.query("api_url").is_empty();
    let more = |body: Markup| html! { details open[shows_more] { summary.muted { "More options" } div.stack { (body) } } };
    let members = described(member_fields(kind));
    let body = html! {
        (fields.text("name", "Name", "Lower-case letters, digits and -. People see “Sign in with NAME”.", name))
        @match kind {
            Kind::Github => {
                (text("url", "Address", "Empty for https://github.com."))
                (members)
                (text("organization", "Owner of the App", "The organisation or person for whom it is created and installed. Empty for the first one above."))
                (more(api_url))
            },
            Kind::Oidc => {
                (text("url", "Issuer", "Such as https://id.example.com/realms/staff."))
                p { "Register a client there with the redirect URL " code { (callback) } ", with the name above for NAME." }
                (text("client_id", "Client id", ""))
                (fields.secret("client_secret", "Client secret", ""))
                (members)
                (more(described(CLAIM_FIELDS)))
            },
            Kind::Gitea | Kind::Forgejo | Kind::Gitlab => {
                (text("url", "Address", "Such as https://git.example.com."))
                (fields.secret("token", "Access token", token_hint(kind)))
                (members)
                (more(html! {
                    (api_url)
                    p { "Troupe creates its OAuth application with the token. To use your own, give it the redirect URL " code { (callback) } "." }
                    (text("client_id", "Client id", ""))
                    (fields.secret("client_secret", "Client secret", ""))
                }))
            },
        }
    };
    let submit = Submit::Primary(if kind == Kind::Github { "Continue" } else { "Connect" });
    let title = format!("Connect {}", kind.title());
    FormPage { section: Some(Section::Admin), title, body, submit, back: CONNECTIONS.path }
        .render(visit, fields)
}

/// The command line links only to the form for GitHub, whose names have no commas, and joins them with commas.
fn linked_value(visit: &Visit, name: &str) -> String {
    let is_joined = visit.query("kind") == "github" && member_fields(Kind::Github).contains(&name);
    if is_joined { visit.query(name).replace(',', "\n") } else { visit.query(name).to_owned() }
}

fn token_hint(kind: Kind) -> &'static str {
    match kind {
        Kind::Gitlab => "Of an account that maintains the projects, with the scope api.",
        _ => {
            "Of a site administrator, with the scopes write:admin, write:issue, read:organization, write:repository and write:user. \
             Without write:admin, jobs get no github.token."
        }
    }
}

fn member_fields(kind: Kind) -> &'static [&'static str] {
    if kind == Kind::Oidc { &["groups"] } else { &["groups", "enable_all"] }
}

/// Leaves out the empty fields for credentials and addresses, so that they keep their stored or default values.
fn typed_settings(kind: Kind, form: &Form) -> dto::PutConnection {
    dto::PutConnection {
        kind: Some(kind),
        url: form.optional("url"),
        api_url: form.optional("api_url"),
        groups: Some(form.list("groups")),
        enable_all: (kind != Kind::Oidc).then(|| form.list("enable_all")),
        token: form.optional("token"),
        client_id: form.optional("client_id"),
        client_secret: form.optional("client_secret"),
        private_key: form.optional("private_key").map(|key| key.replace("\r\n", "\n")),
        webhook_secret: form.optional("webhook_secret"),
        manifest_code: None,
        groups_claim: form.optional("groups_claim"),
        forge_names: None,
        sign_in_urls: None,
        scopes: (kind == Kind::Oidc).then(|| form.list("scopes")),
    }
}

pub(crate) async fn add(visit: &Visit, form: &Form) -> Answer {
    let kind = selected_kind(visit)?;
    let added = async {
        let name = unused_name(visit, form.get("name")).await?;
        let settings = typed_settings(kind, form);
        match kind {
            Kind::Github => github_app::begin(visit, name, &settings, form.optional("organization")).await,
            _ => put(visit, name, form, &settings).await,
        }
    };
    added.await.or_else(|problem| {
        Ok(visit.show_refusal(&new_form(visit, kind, Fields::refused(form, &problem)), &problem))
    })
}

pub(super) async fn unused_name(visit: &Visit, typed: &str) -> Result<String, Problem> {
    visit.api.store.linearizable().await.or_problem()?;
    let queries = visit.queries();
    new_name(typed, |name| queries.connection_names().any(|(known, _)| known == name))
}

async fn put(visit: &Visit, connection: String, form: &Form, settings: &dto::PutConnection) -> Answer {
    let PutConnectionReply { name, warnings, .. } =
        visit.post(PutConnection { connection }, form, settings).await?;
    Ok(warn_or_redirect(visit, Section::Admin, &format!("{name} is connected"), &warnings, CONNECTIONS.path))
}

pub(crate) async fn edit_dialog(visit: &Visit, name: &str) -> Result<Page, Problem> {
    Ok(edit_form(visit, &connections::find(visit, name).await?, Fields::STORED))
}

fn edit_form(visit: &Visit, stored: &ConnectionView, fields: Fields<'_>) -> Page {
    let described = |names: &[&str]| inputs(&catalog::CONNECTION, names, &json!(stored), fields);
    let body = html! {
        p.muted { (stored.kind.title()) " at " (stored.url) }
        (described(member_fields(stored.kind)))
        @match stored.kind {
            Kind::Github => (described(&["private_key", "webhook_secret"])),
            Kind::Oidc => (described(CLAIM_FIELDS)),
            Kind::Gitea | Kind::Forgejo | Kind::Gitlab => (described(&["token"])),
        }
        (fields.text("client_id", "Client id", "", &stored.client_id))
        (described(&["client_secret"]))
    };
    let title = format!("Change {}", stored.name);
    let submit = Submit::Primary("Save");
    FormPage { section: Some(Section::Admin), title, body, submit, back: CONNECTIONS.path }
        .render(visit, fields)
}

pub(crate) async fn edit(visit: &Visit, name: &str, form: &Form) -> Answer {
    let stored = connections::find(visit, name).await?;
    let typed = typed_settings(stored.kind, form);
    let edits = dto::PutConnection {
        groups: form.edited_list("groups", &stored.groups),
        enable_all: typed.enable_all.and(form.edited_list("enable_all", &stored.enable_all)),
        scopes: typed.scopes.and(form.edited_list("scopes", &stored.scopes)),
        groups_claim: typed.groups_claim.filter(|claim| claim != stored.groups_claim.trim()),
        ..typed
    };

    let saved = put(visit, stored.name.clone(), form, &edits).await;
    saved.or_else(|problem| {
        Ok(visit.show_refusal(&edit_form(visit, &stored, Fields::refused(form, &problem)), &problem))
    })
}
