//! Sign-in with a forge. It gives an access token, with which its API says who the person is.

use forge::Forge;

use super::callback::Callback;
use super::claims::clean_name;
use super::token_endpoint::{ClientAuthentication, TokenEndpoint};
use super::{Challenge, Credentials, Identity, Provider};
use crate::{Error, ForgeApi};

pub(super) struct ForgeFlow<'a> {
    provider: &'a Provider<'a>,
    forge: Forge,
    web_url: &'a str,
    authorize_path: &'static str,
    token_path: &'static str,
    /// The least that shows the account, its organizations and its repositories. None for a GitHub App, whose
    /// permissions apply instead.
    scope: Option<&'static str>,
}

impl<'a> ForgeFlow<'a> {
    pub(super) fn new(provider: &'a Provider<'a>, forge: Forge) -> Result<Self, Error> {
        let (authorize_path, token_path, scope) = match forge {
            Forge::GitHub => ("login/oauth/authorize", "login/oauth/access_token", None),
            // Gitea refuses everybody who once agreed to another scope, until they revoke the application.
            Forge::Gitea | Forge::Forgejo => (
                "login/oauth/authorize",
                "login/oauth/access_token",
                Some("read:user read:organization read:repository"),
            ),
            Forge::GitLab => ("oauth/authorize", "oauth/token", Some("read_api")),
            _ => return Err(Error::Invalid(format!("people cannot sign in with {}", forge.as_str()))),
        };
        let web_url = provider.url.trim_end_matches('/');
        Ok(Self { provider, forge, web_url, authorize_path, token_path, scope })
    }

    pub(super) async fn check(&self) -> Result<(), Error> {
        self.token_endpoint().check_client().await
    }

    pub(super) fn authorize_url(&self, challenge: &Challenge) -> Result<String, Error> {
        let endpoint = format!("{}/{}", self.web_url, self.authorize_path);
        challenge.authorize_url(self.provider, &endpoint, self.scope.map(|scope| ("scope", scope)).as_slice())
    }

    pub(super) async fn finish(
        &self,
        challenge: &Challenge,
        callback: &Callback<'_>,
    ) -> Result<(Identity, Credentials), Error> {
        let code = callback.code(|issuer| is_at_or_below(issuer, self.web_url))?;
        let credentials = self.token_endpoint().exchange(code, challenge).await?.credentials;
        Ok((self.identity(&credentials.access_token).await?, credentials))
    }

    pub(super) async fn refresh(&self, refresh_token: &str) -> Result<Credentials, Error> {
        Ok(self.token_endpoint().refresh(refresh_token).await?.credentials)
    }

    pub(super) async fn identity(&self, access_token: &str) -> Result<Identity, Error> {
        let Provider { client, api_url, .. } = *self.provider;
        let api = ForgeApi { client, forge: self.forge, api_url, token: access_token };
        let account = api.account().await?;
        let name = clean_name(&account.name).unwrap_or_else(|| account.id.clone());
        Ok(Identity { subject: account.id, name, groups: api.organizations().await? })
    }

    fn token_endpoint(&self) -> TokenEndpoint<'_> {
        let url = format!("{}/{}", self.web_url, self.token_path);
        TokenEndpoint { provider: self.provider, url, authentication: ClientAuthentication::Form }
    }
}

/// A forge's issuer is not a setting, and may have a path of the forge's choice.
fn is_at_or_below(issuer: &str, web_url: &str) -> bool {
    issuer.strip_prefix(web_url).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
