//! Creates and revokes a person's own tokens.

use api::dto::{CreatedToken, NewOwnToken, TokenRight};
use api::operations::account::{CreateOwnToken, ListOwnTokens, RevokeOwnToken};
use api::{Answer, Problem};
use maud::html;

use crate::forms::{self, Fields, FormPage, Submit};
use crate::html::{Page, widgets};
use crate::reply;
use crate::visit::{Form, Visit, parse};

pub(crate) const RIGHTS: [(&str, &str); 4] = [
    ("read", "read: see runs and logs"),
    ("dispatch", "dispatch: also start workflows"),
    ("submit", "submit: also run code of its own and control runs"),
    ("admin", "admin: all that you may do"),
];
pub(crate) const DAYS: [(&str, &str); 4] =
    [("7", "7 days"), ("30", "30 days"), ("90", "90 days"), ("365", "a year")];

pub(crate) fn dialog(visit: &Visit, fields: Fields<'_>) -> Page {
    let body = html! {
        p { "The token acts in your name. It never allows more than your roles do." }
        (fields.name(true, "What it is for, such as release script."))
        (fields.choice("right", "Right", &RIGHTS, "read"))
        (fields.list("repos", "Only for these repositories", "Such as acme/web or acme/*. Empty for all of yours.", ""))
        (fields.choice("days", "Expires after", &DAYS, "90"))
    };
    let title = "Create token".to_owned();
    let submit = Submit::Primary("Create token");
    FormPage { section: None, title, body, submit, back: "/account" }.render(visit, fields)
}

pub(crate) async fn create(visit: &Visit, form: &Form) -> Answer {
    Ok(match put(visit, form).await {
        Ok(created) => {
            let body = html! { (widgets::warnings(&created.warnings)) (widgets::secret(&created.token)) };
            forms::result(visit, None, "Your new token", body, "/account")
        }
        Err(problem) => visit.show_refusal(&dialog(visit, Fields::refused(form, &problem)), &problem),
    })
}

pub(crate) fn chosen_right(form: &Form) -> Result<TokenRight, Problem> {
    let rights = [TokenRight::Read, TokenRight::Dispatch, TokenRight::Submit, TokenRight::Admin];
    let right = rights.into_iter().find(|right| right.as_str() == form.get("right"));
    right.ok_or_else(|| Problem::invalid("right", "expected read, dispatch, submit or admin"))
}

async fn put(visit: &Visit, form: &Form) -> Result<CreatedToken, Problem> {
    let token = NewOwnToken {
        name: form.get("name").trim().to_owned(),
        right: chosen_right(form)?,
        expires_in_seconds: Some(u64::from(parse::<u16>("days", form.get("days"))?) * 24 * 3600),
        repos: Some(form.list("repos")).filter(|repos| !repos.is_empty()),
        ad_hoc: false,
        secret_sha256: None,
    };
    visit.post(CreateOwnToken {}, form, &token).await
}

pub(crate) async fn revoke_dialog(visit: &Visit, id: &str) -> Result<Page, Problem> {
    let all = visit.get(ListOwnTokens {}).await?.items;
    // Do not repeat the id, because people paste secrets in its place by mistake.
    let token =
        all.iter().find(|token| token.id == id).ok_or_else(|| Problem::not_found("such", &"token"))?;
    let (title, consequence, label) = match token.is_browser {
        true => ("Sign this browser out?".to_owned(), "It has to sign in again.", "Sign out"),
        false => {
            (format!("Revoke {}?", token.name), "Whatever uses this token stops working at once.", "Revoke")
        }
    };
    let body = html! { p.muted { (super::describe_token(visit, token)) } p { (consequence) } };
    Ok(FormPage { section: None, title, body, submit: Submit::Danger(label), back: "/account" }
        .render(visit, Fields::STORED))
}

pub(crate) async fn revoke(visit: &Visit, id: &str, form: &Form) -> Answer {
    visit.post(RevokeOwnToken { token: id.to_owned() }, form, &()).await?;
    Ok(reply::redirect("/account"))
}
