//! Lets people choose which mail they get.

use api::dto::MailChoices;
use api::operations::personal_mail::{ChooseOwnMail, GetOwnMail};
use api::{Answer, Problem};
use maud::{Markup, html};

use crate::forms::{Fields, FormPage, Submit};
use crate::html::Page;
use crate::html::widgets::{self, fact};
use crate::reply;
use crate::visit::{Form, Visit};

const ON_FAILURE: &str = "When a run of yours fails";
const ON_APPROVAL: &str = "When a deployment waits for you";

pub(super) async fn card(visit: &Visit) -> Result<Markup, Problem> {
    let mail = visit.get(GetOwnMail {}).await?;
    let on_or_off = |is_on| if is_on { "On" } else { "Off" };
    let body = html! {
        dl.facts {
            (fact("Address", mail.address.as_deref().unwrap_or("None")))
            (fact(ON_FAILURE, on_or_off(mail.on_failure)))
            (fact(ON_APPROVAL, on_or_off(mail.on_approval)))
        }
        @if let Some(problem) = &mail.problem { p.padded.error { "You may get no mail: " (problem) "." } }
        div.more.actions { a.button href="/account/mail" aria-label="Change mail" { "Change" } }
    };
    Ok(widgets::card("Mail", body))
}

pub(crate) async fn dialog(visit: &Visit, fields: Fields<'_>) -> Result<Page, Problem> {
    let mail = visit.get(GetOwnMail {}).await?;
    let own = mail.address.as_deref().filter(|_| mail.is_own_address).unwrap_or_default();
    let body = html! {
        (fields.checkbox("on_failure", ON_FAILURE, mail.on_failure))
        (fields.checkbox("on_approval", ON_APPROVAL, mail.on_approval))
        (fields.text("address", "Send it to", "Empty for the address of the account with which you sign in.", own))
    };
    let title = "Choose your mail".to_owned();
    Ok(FormPage { section: None, title, body, submit: Submit::Primary("Save"), back: "/account" }
        .render(visit, fields))
}

pub(crate) async fn save(visit: &Visit, form: &Form) -> Answer {
    let shown = visit.get(GetOwnMail {}).await?;
    // What nobody has chosen goes on following the default.
    let edited = |name, shown: bool| Some(form.is_checked(name)).filter(|typed| *typed != shown);
    let choices = MailChoices {
        address: Some(form.get("address").to_owned()),
        on_failure: edited("on_failure", shown.on_failure),
        on_approval: edited("on_approval", shown.on_approval),
    };
    match visit.post(ChooseOwnMail {}, form, &choices).await {
        Ok(_) => Ok(reply::redirect("/account")),
        Err(problem) => {
            Ok(visit.show_refusal(&dialog(visit, Fields::refused(form, &problem)).await?, &problem))
        }
    }
}
