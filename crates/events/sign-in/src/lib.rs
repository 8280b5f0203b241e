//! Signs people in with a forge or an OpenID Connect provider, and later asks whether they are still there.
//!
//! Both use the authorization code flow of OAuth 2 with PKCE. [`Error::Rejected`] always concerns one
//! person. An outage or a wrong client secret gives another error, so that it costs nobody their roles.

mod callback;
mod challenge;
mod claims;
mod credentials;
mod discovery;
mod entra;
mod forge_flow;
mod http;
mod id_token;
mod oidc_flow;
mod token_endpoint;

use std::collections::BTreeMap;

use forge::Forge;
use forge_api::{Error, ForgeClient};

pub use crate::challenge::Challenge;
pub use crate::credentials::{Credentials, IdTokenSummary};
use crate::forge_flow::ForgeFlow;
use crate::oidc_flow::OidcFlow;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProviderKind {
    /// A GitHub App, or an OAuth application of Gitea, Forgejo or GitLab.
    Forge(Forge),
    Oidc {
        groups_claim: String,
        extra_scopes: Vec<String>,
    },
}

/// A server at which people sign in, and the cluster's registration there.
pub struct Provider<'a> {
    pub client: &'a ForgeClient,
    pub kind: ProviderKind,
    /// The forge's web URL, or the issuer.
    pub url: &'a str,
    /// Only for forges.
    pub api_url: &'a str,
    pub client_id: &'a str,
    pub client_secret: &'a str,
    pub redirect_url: &'a str,
}

const GOOGLE: &str = "https://accounts.google.com";

/// Returns the claim in which a provider usually names a person's groups. Google names only the domain.
#[must_use]
pub fn default_groups_claim(issuer: &str) -> &'static str {
    if issuer.trim_end_matches('/') == GOOGLE { "hd" } else { "groups" }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identity {
    /// The provider's id of the person, which survives a rename.
    pub subject: String,
    /// For display only: at some providers people choose it freely, and two may have the same.
    pub name: String,
    pub groups: Vec<String>,
    /// Empty if a forge has no address. None if an identity provider has named none this time.
    pub mail: Option<String>,
    /// A forge's id for each of the groups. An identity provider names none.
    pub group_ids: BTreeMap<String, u64>,
    /// The names of the claims that an identity provider has sent at the sign-in.
    pub claims: Vec<String>,
}

enum Flow<'a> {
    Forge(ForgeFlow<'a>),
    Oidc(OidcFlow<'a>),
}

impl Provider<'_> {
    /// Tries the settings as far as is possible without a person.
    ///
    /// # Errors
    /// Fails if the provider cannot be reached, is not what the settings say, or refuses the client.
    pub async fn check(&self) -> Result<(), Error> {
        match self.flow().await? {
            Flow::Forge(flow) => flow.check().await,
            Flow::Oidc(flow) => flow.check().await,
        }
    }

    /// Like [`Self::check`], but sends an identity provider no false code, which it would log as a failed sign-in.
    ///
    /// # Errors
    /// Fails if the provider cannot be reached, or is not what the settings say.
    pub async fn check_quietly(&self) -> Result<(), Error> {
        match self.flow().await? {
            Flow::Forge(flow) => flow.check().await,
            Flow::Oidc(flow) => flow.check_keys().await,
        }
    }

    /// Like [`Self::check`], but also begins a sign-in, which the provider may log.
    ///
    /// # Errors
    /// Also fails if the provider refuses the redirect URL, or a scope that every sign-in needs.
    pub async fn check_thoroughly(&self) -> Result<(), Error> {
        self.check().await?;
        match self.flow().await? {
            Flow::Forge(_) => Ok(()),
            Flow::Oidc(flow) => flow.check_request().await,
        }
    }

    /// Returns where to send the browser.
    ///
    /// # Errors
    /// Fails if the provider's endpoints cannot be found.
    pub async fn authorize_url(&self, challenge: &Challenge) -> Result<String, Error> {
        match self.flow().await? {
            Flow::Forge(flow) => flow.authorize_url(challenge),
            Flow::Oidc(flow) => flow.authorize_url(challenge),
        }
    }

    /// Completes a sign-in. `query` is the decoded query with which the browser came back.
    ///
    /// # Errors
    /// [`Error::Rejected`] if the answer is not genuine or not for this browser, and [`Error::Forbidden`] if
    /// the person or the provider declined. After [`Error::ScopeRefused`], try [`Challenge::with_fewer_scopes`].
    pub async fn finish(
        &self,
        challenge: &Challenge,
        query: &[(String, String)],
    ) -> Result<(Identity, Credentials), Error> {
        let callback = callback::Callback::with_state(query, &challenge.state)?;
        match self.flow().await? {
            Flow::Forge(flow) => flow.finish(challenge, &callback).await,
            Flow::Oidc(flow) => flow.finish(challenge, &callback).await,
        }
    }

    /// Returns new credentials. Store them at once, and never refresh the same ones twice: most providers
    /// accept a refresh token only once, and some end the session when it comes again.
    ///
    /// # Errors
    /// [`Error::Rejected`] if the person must sign in again.
    pub async fn refresh(&self, credentials: &Credentials) -> Result<Credentials, Error> {
        let Some(refresh_token) = &credentials.refresh_token else {
            return Err(Error::Rejected(
                "the sign-in has expired, and the provider gave no refresh token".into(),
            ));
        };
        match self.flow().await? {
            Flow::Forge(flow) => flow.refresh(refresh_token).await,
            Flow::Oidc(flow) => flow.refresh(refresh_token, credentials.id_token.as_ref()).await,
        }
    }

    /// Asks who the person is now. Refresh first if [`Credentials::needs_refresh`] says so. Returns None if
    /// the provider names groups only in ID tokens, and has not given one lately.
    ///
    /// # Errors
    /// [`Error::Rejected`] if the credentials are dead, or not those of `subject`.
    pub async fn identity(
        &self,
        credentials: &Credentials,
        subject: &str,
    ) -> Result<Option<Identity>, Error> {
        match self.flow().await? {
            Flow::Forge(flow) => {
                let identity = flow.identity(&credentials.access_token).await?;
                check_subject(&identity.subject, subject)?;
                Ok(Some(identity))
            }
            Flow::Oidc(flow) => flow.identity(credentials, subject).await,
        }
    }

    async fn flow(&self) -> Result<Flow<'_>, Error> {
        Ok(match &self.kind {
            ProviderKind::Forge(forge) => Flow::Forge(ForgeFlow::new(self, *forge)?),
            ProviderKind::Oidc { groups_claim, extra_scopes } => {
                let discovery = discovery::Discovery::fetch(self.client, self.url).await?;
                Flow::Oidc(OidcFlow { provider: self, discovery, groups_claim, extra_scopes })
            }
        })
    }
}

fn check_subject(found: &str, expected: &str) -> Result<(), Error> {
    if found == expected {
        return Ok(());
    }
    Err(Error::Rejected("the provider answered for another subject than the one who signed in".into()))
}
