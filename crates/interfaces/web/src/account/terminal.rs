//! The page of `troupe login`. The terminal has generated a secret, and the link has its hash. Confirming turns that
//! secret into a token of the person.

use api::dto::{NewOwnToken, TokenRight};
use api::operations::account::CreateOwnToken;
use api::operations::sign_in::login_code;
use api::{Answer, Code, Problem};
use domain::Digest;
use maud::html;

use crate::forms::{self, Fields, FormPage, Submit, caption};
use crate::html::Page;
use crate::visit::{Form, Visit};

const MAX_HOST_CHARACTERS: usize = 64;

struct Login<'a> {
    person: &'a str,
    key: Digest,
    host: String,
}

impl<'a> Login<'a> {
    fn from_visit(visit: &'a Visit) -> Result<Self, Problem> {
        let mut key = Digest::default();
        hex::decode_to_slice(visit.query("key"), &mut key).map_err(|_| {
            Problem::invalid("key", "the link is incomplete; copy all of it from the terminal")
        })?;
        let why = "`troupe login` needs a person, but you are signed in with a service token; sign out, sign in with \
                   your forge or identity provider, and open the link again";
        let (_, person) = visit.caller.person.as_ref().ok_or_else(|| Problem::new(Code::Forbidden, why))?;
        // Anyone can write the link, so it must not put sentences on the page.
        let plain = visit.query("name").chars().filter(|c| c.is_ascii_alphanumeric() || ".-_".contains(*c));
        let host: String = plain.take(MAX_HOST_CHARACTERS).collect();
        Ok(Self { person, key, host: if host.is_empty() { "an unknown host".to_owned() } else { host } })
    }

    async fn create_token(&self, visit: &Visit, form: &Form) -> Result<(), Problem> {
        if normalize_code(form.get("code")) != normalize_code(&login_code(&self.key)) {
            return Err(Problem::invalid("code", "this is not the code that belongs to this link"));
        }
        let token = NewOwnToken {
            name: format!("troupe login on {}", self.host),
            right: TokenRight::Admin,
            // The default is 90 days, or less if this session comes from a token that ends sooner.
            expires_in_seconds: None,
            repos: None,
            ad_hoc: false,
            secret_sha256: Some(hex::encode(self.key)),
        };
        visit.post(CreateOwnToken {}, form, &token).await.map(drop)
    }
}

fn normalize_code(code: &str) -> String {
    code.chars().filter(|c| !c.is_whitespace() && *c != '-').map(|c| c.to_ascii_uppercase()).collect()
}

pub(crate) fn dialog(visit: &Visit, fields: Fields<'_>) -> Result<Page, Problem> {
    let Login { person, host, .. } = Login::from_visit(visit)?;
    let body = html! {
        p { "The command line on " b { (host) } " gets a token that can do all that you, " b { (person) } ", may do, for 90 days." }
        p.notice.held {
            span {
                "Go on only if you have just run " code { "troupe login" } " yourself. "
                "Never enter a code that somebody sent you: they would act in your name."
            }
        }
        label.field {
            (caption("Code", "The eight letters that your terminal shows."))
            input name="code" autocomplete="off" autocapitalize="characters" spellcheck="false" required autofocus;
        }
    };
    let title = "Sign in the command line".to_owned();
    let submit = Submit::Primary("Confirm");
    Ok(FormPage { section: None, title, body, submit, back: "/account" }.render(visit, fields))
}

pub(crate) async fn confirm(visit: &Visit, form: &Form) -> Answer {
    if let Err(problem) = Login::from_visit(visit)?.create_token(visit, form).await {
        return Ok(visit.show_refusal(&dialog(visit, Fields::refused(form, &problem))?, &problem));
    }
    let body = html! { p { "Go back to your terminal. You can revoke its token on your account's page." } };
    Ok(forms::result(visit, None, "The command line is signed in", body, "/account"))
}
