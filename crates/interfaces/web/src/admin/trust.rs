//! Shows and rotates the keys with which the cluster signs.

use api::dto::RotateKey;
use api::operations::identity::{GetIdentity, RotateIdentityKey};
use api::operations::statements::RotateProvenanceKey;
use api::{Answer, Code, Problem};
use maud::{Markup, html};

use super::TRUST;
use crate::forms::{Fields, FormPage, Submit};
use crate::html::widgets::{card, empty, table};
use crate::html::{Page, Section};
use crate::reply::{self, no_page};
use crate::visit::{Form, Visit};

pub(crate) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let identity = match visit.get(GetIdentity {}).await {
        Ok(view) => html! {
            p.padded { "Issuer: " code { (view.issuer) } }
            (keys(visit, "Identity keys", view.keys.iter().rev().map(|key| (&*key.id, key.signs_from, key.is_signing))))
            (rotate_button("identity"))
        },
        Err(problem) if problem.code == Code::NotFound => empty(&problem.detail),
        Err(problem) => return Err(problem),
    };
    let all = visit.queries().provenance_keys();
    let provenance = keys(
        visit,
        "Provenance keys",
        all.iter().enumerate().map(|(at, key)| (&*key.id, key.created_at, at == 0)),
    );
    Ok(TRUST.page(html! {
        (card("Identity tokens", identity))
        (card("Statements about artifacts", html! { (provenance) (rotate_button("provenance")) }))
    }))
}

fn rotate_button(key: &str) -> Markup {
    html! { div.more.actions { a.button data-dialog href={ "/trust/" (key) "/rotate" } { "Rotate " (key) " key" } } }
}

pub(crate) fn rotate_dialog(visit: &Visit, key: &str) -> Result<Page, Problem> {
    let body = match key {
        "identity" => html! {
            p { "The new key is published now and signs after an hour, so that cloud providers can fetch it first." }
            (Fields::STORED.checkbox("revoke", "A key has leaked: withdraw all old keys and their tokens at once", false))
        },
        "provenance" => html! {
            p { "The new key signs at once, and whoever verifies new artifacts needs it. Earlier statements keep their signatures." }
        },
        _ => return Err(no_page()),
    };
    let title = format!("Rotate the {key} key?");
    let page = FormPage {
        section: Some(Section::Admin),
        title,
        body,
        submit: Submit::Danger("Rotate"),
        back: TRUST.path,
    };
    Ok(page.render(visit, Fields::STORED))
}

pub(crate) async fn rotate(visit: &Visit, key: &str, form: &Form) -> Answer {
    match key {
        "identity" => {
            let rotation = RotateKey { delay_seconds: None, revoke: form.is_checked("revoke") };
            visit.post(RotateIdentityKey {}, form, &rotation).await?;
        }
        "provenance" => drop(visit.post(RotateProvenanceKey {}, form, &()).await?),
        _ => return Err(no_page()),
    }
    Ok(reply::redirect(TRUST.path))
}

/// Takes each key's id, the time from which it signs, and whether it signs now.
fn keys<'a>(visit: &Visit, name: &str, all: impl Iterator<Item = (&'a str, u64, bool)>) -> Markup {
    let rows = html! {
        @for (id, from, is_signing) in all { tr { td { code { (id) } @if is_signing { " " span.tag { "signing" } } } td { (visit.time(from)) } } }
    };
    table(name, &["Key", "Signs from"], "No key yet. The first use creates one.", rows)
}
