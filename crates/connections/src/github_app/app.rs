//! Calls GitHub as an App, with a token signed by its private key.

use forge::Forge;
use forge::app::{Token, assemble_jwt, jwt_signing_input};
use forge::missed::{DeliveryHistory, next_page};
use forge::status::encode_segment;
use secrets::SigningKey;
use serde::Deserialize;
use serde_json::json;

use crate::forge_client::now_seconds;
use crate::request::{Call, if_found};
use crate::{Error, ForgeApi, ForgeClient};

/// An event is given up when this many deliveries have failed.
const MAX_TRIES: u32 = 5;
/// Limits one check to the newest 10,000 deliveries. Failing beyond that would never recover.
const MAX_HISTORY_PAGES: usize = 100;
/// Limits the requests of one check. The next check continues.
const MAX_RESENT: usize = 100;

/// Returns a token for the App's own endpoints, valid for minutes. `app` is its client id or numeric id.
pub fn sign_jwt(app: &str, key: &SigningKey) -> Result<String, Error> {
    let unsigned = jwt_signing_input(app, now_seconds());
    let signature = key.sign(&unsigned);
    let signature =
        signature.ok_or_else(|| Error::Unavailable("this machine has no random numbers".to_owned()))?;
    Ok(assemble_jwt(&unsigned, &signature))
}

#[derive(Clone, Copy)]
pub struct App<'a> {
    pub client: &'a ForgeClient,
    pub api_url: &'a str,
    pub client_id: &'a str,
    /// In PEM format.
    pub private_key: &'a str,
}

impl App<'_> {
    /// Checks that GitHub accepts the key. Returns the URL of the App's page.
    pub async fn check(&self) -> Result<String, Error> {
        #[derive(Deserialize)]
        struct Page {
            html_url: String,
        }
        let page: Page = self.api(&self.jwt()?).json(Call::get("read the GitHub App", "/app")).await?;
        Ok(page.html_url)
    }

    /// Creates a token for an hour, with all of the App's permissions on all of its repositories in an
    /// organization or a personal account. It is too powerful to give to a job.
    pub async fn installation_token(&self, owner: &str) -> Result<String, Error> {
        #[derive(Deserialize)]
        struct Installation {
            id: u64,
        }
        let (jwt, purpose) = (self.jwt()?, format!("get a token of the GitHub App for {owner:?}"));
        let api = self.api(&jwt);
        for kind in ["orgs", "users"] {
            let path = format!("/{kind}/{}/installation", encode_segment(owner));
            if let Some(Installation { id }) = if_found(api.json(Call::get(&purpose, &path)).await)? {
                let path = format!("/app/installations/{id}/access_tokens");
                return Ok(api.json::<Token>(Call::post(&purpose, &path, &json!({}))).await?.token);
            }
        }
        Err(Error::NotFound(format!("the GitHub App is not installed on {owner:?}")))
    }

    /// Asks GitHub to resend the webhooks that did not arrive. Returns how many it will resend, and
    /// `checked_up_to` for the next call; the first call passes 0. Each call uses up one of an event's tries.
    pub async fn resend_missed_webhooks(&self, checked_up_to: u64) -> Result<(usize, u64), Error> {
        let jwt = self.jwt()?;
        let api = self.api(&jwt);
        let history = delivery_history(&api, checked_up_to).await?;
        let newest = history.attempt_id_range().map_or(0, |(_, newest)| newest);
        let mut missed = history.missed();
        missed.retain(|event| event.attempt > checked_up_to && event.tries < MAX_TRIES);
        let mut resent = 0;
        for event in missed {
            let path = format!("/app/hook/deliveries/{}/attempts", event.attempt);
            match api.send(Call::post("resend a webhook of the GitHub App", &path, &json!({}))).await {
                Ok(_) => resent += 1,
                // The refusal affects only this webhook, which is too old.
                Err(Error::Invalid(_) | Error::NotFound(_)) => {}
                Err(other) => return Err(other),
            }
            if resent == MAX_RESENT {
                break;
            }
        }
        // While an event is open, its earlier attempts must be read again to count its tries.
        Ok((resent, if resent == 0 { newest.max(checked_up_to) } else { checked_up_to }))
    }

    fn jwt(&self) -> Result<String, Error> {
        let key = SigningKey::parse(self.private_key)
            .map_err(|why| Error::Invalid(format!("cannot read the private key of the GitHub App: {why}")))?;
        sign_jwt(self.client_id, &key)
    }

    fn api<'a>(&'a self, jwt: &'a str) -> ForgeApi<'a> {
        ForgeApi { client: self.client, forge: Forge::GitHub, api_url: self.api_url, token: jwt }
    }
}

/// Reads the deliveries, newest first, until it reaches the one with the id `checked_up_to`.
async fn delivery_history(api: &ForgeApi<'_>, checked_up_to: u64) -> Result<DeliveryHistory, Error> {
    let (mut history, mut position) = (DeliveryHistory::default(), String::new());
    for _ in 0..MAX_HISTORY_PAGES {
        let path = format!("/app/hook/deliveries?per_page=100{position}");
        let reply = api.send(Call::get("list the webhooks of the GitHub App", &path)).await?;
        history.add_page(&reply.body);
        let is_far_enough = history.attempt_id_range().is_none_or(|(oldest, _)| oldest <= checked_up_to);
        match reply.head.link.as_deref().and_then(next_page) {
            Some(next) if !is_far_enough => position = format!("&{next}"),
            _ => break,
        }
    }
    Ok(history)
}
