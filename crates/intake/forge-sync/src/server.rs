//! `Server`, a connection with its secrets decrypted.

use std::collections::HashMap;
use std::sync::Arc;

use clock::now;
use domain::{ConnectionSettings, Refusal, Sealed, Timestamp};
use forge::Forge;
use forge_api::github::{App, TokenUse};
use forge_api::{ForgeApi, ForgeClient};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sign_in::{Provider, ProviderKind};

use crate::{Connector, Error};

/// GitHub's installation tokens last an hour. They are replaced after half of that.
const INSTALLATION_TOKEN_MILLIS: u64 = 30 * 60 * 1000;

/// Each token with the time of its creation, by the connection's sealed secrets, the owner's name and id, and its use.
pub(crate) type InstallationTokens =
    Mutex<HashMap<(Sealed, String, Option<u64>, TokenUse), (String, Timestamp)>>;

/// What a connection does not use is empty.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectionSecrets {
    pub client_secret: String,
    /// The token with which Gitea, Forgejo or GitLab is called.
    pub token: String,
    /// A GitHub App's key, in PEM format.
    pub private_key: String,
    /// The secret with which GitHub signs an App's webhooks.
    pub webhook_secret: String,
}

/// The forge or identity provider of a connection.
pub struct Server {
    pub(crate) connector: Connector,
    pub name: Arc<str>,
    pub settings: Arc<ConnectionSettings>,
    pub secrets: ConnectionSecrets,
    pub(crate) client: ForgeClient,
    pub(crate) callback_url: String,
}

impl Server {
    #[must_use]
    pub fn provider(&self) -> Provider<'_> {
        let settings = &*self.settings;
        let oidc = || ProviderKind::Oidc {
            groups_claim: settings.groups_claim.clone(),
            extra_scopes: settings.scopes.clone(),
        };
        Provider {
            client: &self.client,
            kind: self.forge().map_or_else(oidc, ProviderKind::Forge),
            url: &settings.url,
            api_url: &settings.api_url,
            client_id: &settings.client_id,
            client_secret: &self.secrets.client_secret,
            redirect_url: &self.callback_url,
        }
    }

    /// Fails for an identity provider.
    pub fn api<'a>(&'a self, token: &'a str) -> Result<ForgeApi<'a>, Error> {
        let why = format!("{} is an identity provider, which has no repositories", self.name);
        let forge = self.forge().ok_or(Refusal::Invalid { field: "connection".to_owned(), why })?;
        Ok(ForgeApi { client: &self.client, forge, api_url: &self.settings.api_url, token })
    }

    /// Returns None for an identity provider.
    pub(crate) fn forge(&self) -> Option<Forge> {
        Forge::from_connection(self.settings.kind)
    }

    pub(crate) fn is_app(&self) -> bool {
        self.forge().is_some_and(Forge::connects_as_app)
    }

    pub(crate) fn app(&self) -> Result<App, forge_api::Error> {
        App::from_pem(
            &self.client,
            &self.settings.api_url,
            &self.settings.client_id,
            &self.secrets.private_key,
        )
    }

    /// Tries the credentials with which the cluster calls the forge. An identity provider has none. Returns the URL
    /// of the App's page, if the connection is an App.
    pub async fn check(&self) -> Result<Option<String>, Error> {
        if self.is_app() {
            return Ok(Some(self.app()?.check().await?));
        }
        if self.forge().is_some() {
            self.api(&self.secrets.token)?.account().await?;
        }
        Ok(None)
    }

    /// Returns the cluster's token for an organisation, or for a repository given by its full name.
    pub async fn token_for(&self, name: &str) -> Result<String, Error> {
        self.token_for_owner(name, self.enabled_owner_id(name)).await
    }

    pub(crate) async fn comment_token_for(&self, name: &str) -> Result<String, Error> {
        self.cached_token(name, self.enabled_owner_id(name), TokenUse::Comments).await
    }

    /// Returns the forge's id of an enabled repository's owner. Unlike the name, it survives a rename.
    fn enabled_owner_id(&self, name: &str) -> Option<u64> {
        let state = self.connector.state();
        let (id, repo) = state.find_repo(&name.parse().ok()?)?;
        state.repo_status(id).link.filter(|link| link.connection == self.name).and(repo.trust.forge_owner_id)
    }

    pub(crate) async fn token_for_owner(&self, name: &str, owner_id: Option<u64>) -> Result<String, Error> {
        self.cached_token(name, owner_id, TokenUse::Usual).await
    }

    async fn cached_token(&self, name: &str, owner_id: Option<u64>, of: TokenUse) -> Result<String, Error> {
        if !self.is_app() {
            return Ok(self.secrets.token.clone());
        }
        let owner = name.split('/').next().unwrap_or(name).to_lowercase();
        let tokens = &self.connector.0.installation_tokens;
        let key = (self.settings.secrets.clone(), owner, owner_id, of);
        let is_fresh = |created: Timestamp| now().millis_since(created) < INSTALLATION_TOKEN_MILLIS;
        let known = tokens.lock().get(&key).filter(|(_, created)| is_fresh(*created)).cloned();
        if let Some((token, _)) = known {
            return Ok(token);
        }
        let token = self.app()?.installation_token(&key.1, owner_id, of).await?;
        let mut tokens = tokens.lock();
        tokens.retain(|_, (_, created)| is_fresh(*created));
        tokens.insert(key, (token.clone(), now()));
        Ok(token)
    }

    /// Makes the next call ask GitHub for a new token. One that is kept may have been revoked.
    pub(crate) fn forget_installation_tokens(&self) {
        self.connector
            .0
            .installation_tokens
            .lock()
            .retain(|(secrets, ..), _| *secrets != self.settings.secrets);
    }
}
