//! Calls GitHub as an App, with a token signed by its private key.

use forge::Forge;
use forge::github::Permissions;
use forge::status::encode_segment;
use secrets::SigningKey;
use serde::Deserialize;
use serde_json::{Value, json};

use super::installations::{Account, Installation};
use crate::request::{Call, if_found};
use crate::{Error, ForgeApi, ForgeClient, now_seconds};

/// How far a JWT's issue time is backdated to allow for clock skew, as GitHub recommends.
const BACKDATE_SECONDS: u64 = 60;
/// Seconds until a JSON Web Token expires. GitHub accepts at most ten minutes, by its own clock.
const LIFETIME_SECONDS: u64 = 300;

/// What a token of the cluster itself is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TokenUse {
    /// Reading, fetching, and reporting results. Each repository stores this token, and git gets it.
    Usual,
    /// The right to comment also lets a token close and approve pull requests, so this one is never stored.
    Comments,
}

impl TokenUse {
    /// Returns the level that the token needs of a permission, if any.
    fn level_of(self, permission: &str) -> Option<&'static str> {
        match (self, permission) {
            (_, "metadata") => Some("read"),
            (Self::Comments, "pull_requests") | (Self::Usual, "checks" | "statuses" | "deployments") => {
                Some("write")
            }
            (
                Self::Usual,
                "contents" | "pull_requests" | "actions" | "actions_variables" | "environments" | "secrets"
                | "administration",
            ) => Some("read"),
            _ => None,
        }
    }

    /// GitHub refuses a request for more than is granted, and takes an empty one as a request for everything.
    fn permissions(self, granted: &Permissions) -> Permissions {
        let limit = |(name, level): (&String, &String)| {
            let wanted = self.level_of(name)?;
            Some((name.clone(), if level == "read" { "read" } else { wanted }.to_owned()))
        };
        granted.iter().filter_map(limit).chain([("metadata".to_owned(), "read".to_owned())]).collect()
    }
}

/// A GitHub App, from a connection or from a node's configuration. Cheap to clone.
#[derive(Debug, Clone)]
pub struct App {
    client: ForgeClient,
    api_url: String,
    /// The App's client id or numeric id.
    id: String,
    key: SigningKey,
}

/// What an App's owner has set on GitHub.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppSettings {
    pub events: Vec<String>,
    pub webhook_url: String,
}

#[derive(Deserialize)]
struct Token {
    token: String,
}

impl App {
    /// `id` is the App's client id or numeric id.
    #[must_use]
    pub fn new(client: ForgeClient, api_url: String, id: String, key: SigningKey) -> Self {
        Self { client, api_url, id, key }
    }

    /// Like [`Self::new`], with a key in PEM format.
    pub fn from_pem(client: &ForgeClient, api_url: &str, id: &str, key: &str) -> Result<Self, Error> {
        let key = SigningKey::parse(key)
            .map_err(|why| Error::Invalid(format!("cannot read the private key of the GitHub App: {why}")))?;
        Ok(Self::new(client.clone(), api_url.to_owned(), id.to_owned(), key))
    }

    #[must_use]
    pub fn api_url(&self) -> &str {
        &self.api_url
    }

    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Checks that GitHub accepts the key. Returns the URL of the App's page.
    pub async fn check(&self) -> Result<String, Error> {
        #[derive(Deserialize)]
        struct Page {
            html_url: String,
        }
        let page: Page = self.api(&self.jwt()?).json(Call::get("read the GitHub App", "/app")).await?;
        Ok(page.html_url)
    }

    /// Returns the number by which GitHub names the App of a check.
    pub async fn numeric_id(&self) -> Result<u64, Error> {
        #[derive(Deserialize)]
        struct Described {
            id: u64,
        }
        let app: Described = self.api(&self.jwt()?).json(Call::get("read the GitHub App", "/app")).await?;
        Ok(app.id)
    }

    pub async fn settings(&self) -> Result<AppSettings, Error> {
        let jwt = self.jwt()?;
        let purpose = "read the settings of the GitHub App";
        let app: Value = self.api(&jwt).json(Call::get(purpose, "/app")).await?;
        // An App whose webhook is not active has no such settings.
        let hook: Option<Value> =
            if_found(self.api(&jwt).json(Call::get(purpose, "/app/hook/config")).await)?;
        Ok(AppSettings {
            events: serde_json::from_value(app["events"].clone()).unwrap_or_default(),
            webhook_url: hook.as_ref().and_then(|hook| hook["url"].as_str()).unwrap_or_default().to_owned(),
        })
    }

    pub async fn move_webhook(&self, url: &str, secret: &str) -> Result<(), Error> {
        let body = json!({ "url": url, "content_type": "json", "secret": secret });
        let call = Call::post("change the webhook of the GitHub App", "/app/hook/config", &body);
        self.api(&self.jwt()?).send(Call { method: "PATCH", ..call }).await.map(drop)
    }

    /// Returns what an organization or a personal account has granted to the App.
    pub async fn granted_permissions(&self, owner: &str) -> Result<Permissions, Error> {
        let purpose = format!("read the installation of the GitHub App for {owner:?}");
        Ok(find_installation(&self.api(&self.jwt()?), &purpose, owner, None).await?.permissions)
    }

    /// Returns the login that GitHub names as the sender of what the App's tokens cause.
    pub async fn bot_login(&self) -> Result<String, Error> {
        let page_url = self.check().await?;
        Ok(format!("{}[bot]", page_url.trim_end_matches('/').rsplit('/').next().unwrap_or_default()))
    }

    /// Creates the cluster's own token for an hour, for all of the App's repositories in an organization or a personal
    /// account. It is too powerful to give to a job: see [`Self::job_token`].
    ///
    /// `owner_id` is tried before the name, because GitHub does not redirect the old name of an organization.
    pub async fn installation_token(
        &self,
        owner: &str,
        owner_id: Option<u64>,
        of: TokenUse,
    ) -> Result<String, Error> {
        let purpose = format!("get a token of the GitHub App for {owner:?}");
        let jwt = self.jwt()?;
        let api = self.api(&jwt);
        let Installation { id, permissions, .. } = find_installation(&api, &purpose, owner, owner_id).await?;
        let permissions = of.permissions(&permissions);
        Ok(api
            .json::<Token>(Call::post(&purpose, &tokens_path(id), &json!({ "permissions": permissions })))
            .await?
            .token)
    }

    /// Ends one of the App's tokens before it expires.
    pub async fn revoke_token(&self, token: &str) -> Result<(), Error> {
        let call = Call::delete("revoke a token of the GitHub App", "/installation/token");
        self.api(token).send(call).await.map(drop)
    }

    /// Returns a token for the App's own endpoints, valid for minutes.
    pub(super) fn jwt(&self) -> Result<String, Error> {
        let header = json!({ "alg": "RS256", "typ": "JWT" }).to_string();
        self.key
            .sign_jwt(&header, &jwt_claims(&self.id, now_seconds()))
            .ok_or_else(|| Error::unavailable("this machine has no random numbers".to_owned()))
    }

    pub(super) fn api<'a>(&'a self, token: &'a str) -> ForgeApi<'a> {
        ForgeApi { client: &self.client, forge: Forge::GitHub, api_url: &self.api_url, token }
    }
}

fn jwt_claims(app: &str, now_seconds: u64) -> String {
    json!({ "iat": now_seconds - BACKDATE_SECONDS, "exp": now_seconds + LIFETIME_SECONDS, "iss": app })
        .to_string()
}

pub(super) fn tokens_path(installation: u64) -> String {
    format!("/app/installations/{installation}/access_tokens")
}

async fn find_installation(
    api: &ForgeApi<'_>,
    purpose: &str,
    owner: &str,
    owner_id: Option<u64>,
) -> Result<Installation, Error> {
    if owner_id.is_some() {
        let all: Vec<Installation> = api.pages(purpose, "/app/installations").all().await?;
        let is_owner = |account: &Account| account.id == owner_id && account.login.is_some();
        if let Some(found) = all.into_iter().find(|one| one.account.as_ref().is_some_and(is_owner)) {
            return Ok(found);
        }
    }
    for kind in ["orgs", "users"] {
        let path = format!("/{kind}/{}/installation", encode_segment(owner));
        if let Some(found) = if_found(api.json(Call::get(purpose, &path)).await)? {
            return Ok(found);
        }
    }
    Err(Error::NotFound(format!("the GitHub App is not installed on {owner:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn web_token_names_the_app_and_is_valid_for_minutes() {
        assert_eq!(jwt_claims("Iv1.abc", 1000), r#"{"exp":1300,"iat":940,"iss":"Iv1.abc"}"#);
    }
}
