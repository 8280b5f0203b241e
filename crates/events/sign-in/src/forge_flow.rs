//! Sign-in with a forge. It gives an access token, with which its API says who the person is.

use forge::Forge;
use forge_api::{Error, ForgeApi, OAuthEndpoints, oauth_endpoints};

use crate::callback::Callback;
use crate::claims::clean_name;
use crate::token_endpoint::{ClientAuthentication, TokenEndpoint};
use crate::{Challenge, Credentials, Identity, Provider};

pub(crate) struct ForgeFlow<'a> {
    provider: &'a Provider<'a>,
    forge: Forge,
    web_url: &'a str,
    endpoints: OAuthEndpoints,
}

impl<'a> ForgeFlow<'a> {
    pub(crate) fn new(provider: &'a Provider<'a>, forge: Forge) -> Result<Self, Error> {
        let endpoints = oauth_endpoints(forge)
            .ok_or_else(|| Error::Invalid(format!("people cannot sign in with {}", forge.as_str())))?;
        let web_url = provider.url.trim_end_matches('/');
        Ok(Self { provider, forge, web_url, endpoints })
    }

    pub(crate) async fn check(&self) -> Result<(), Error> {
        self.token_endpoint().check_client().await
    }

    pub(crate) fn authorize_url(&self, challenge: &Challenge) -> Result<String, Error> {
        let endpoint = format!("{}/{}", self.web_url, self.endpoints.authorize_path);
        challenge.authorize_url(
            self.provider,
            &endpoint,
            self.endpoints.scope.map(|scope| ("scope", scope)).as_slice(),
        )
    }

    pub(crate) async fn finish(
        &self,
        challenge: &Challenge,
        callback: &Callback<'_>,
    ) -> Result<(Identity, Credentials), Error> {
        let code = callback.code(|issuer| is_at_or_below(issuer, self.web_url))?;
        let credentials = self.token_endpoint().exchange(code, challenge).await?.credentials;
        Ok((self.identity(&credentials.access_token).await?, credentials))
    }

    pub(crate) async fn refresh(&self, refresh_token: &str) -> Result<Credentials, Error> {
        Ok(self.token_endpoint().refresh(refresh_token).await?.credentials)
    }

    pub(crate) async fn identity(&self, access_token: &str) -> Result<Identity, Error> {
        let Provider { client, api_url, .. } = *self.provider;
        let api = ForgeApi { client, forge: self.forge, api_url, token: access_token };
        let account = api.account().await?;
        let name = clean_name(&account.name).unwrap_or_else(|| account.id.clone());
        let group_ids = api.organizations().await?;
        Ok(Identity {
            subject: account.id,
            name,
            groups: group_ids.keys().cloned().collect(),
            mail: Some(account.mail.unwrap_or_default()),
            group_ids,
            claims: Vec::new(),
        })
    }

    fn token_endpoint(&self) -> TokenEndpoint<'_> {
        let url = format!("{}/{}", self.web_url, self.endpoints.token_path);
        TokenEndpoint { provider: self.provider, url, authentication: ClientAuthentication::Form }
    }
}

/// A forge's issuer is not a setting, and may have a path of the forge's choice.
fn is_at_or_below(issuer: &str, web_url: &str) -> bool {
    issuer.strip_prefix(web_url).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
