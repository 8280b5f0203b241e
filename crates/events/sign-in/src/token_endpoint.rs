//! Exchanges codes and refresh tokens for access tokens (RFC 6749), and tells whose fault a refusal is.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use forge_api::{Error, now_seconds};
use serde::Deserialize;
use serde_json::Value;

use crate::http::{self, Response, describe_error};
use crate::{Challenge, Credentials, Provider, ProviderKind};

/// The lifetime of an access token that can be refreshed, if the provider names none. A token that expired
/// unnoticed would look like a revoked one.
const ASSUMED_LIFETIME_SECONDS: u64 = 300;

/// Gitea and Forgejo answer `unauthorized_client` for a dead code or refresh token, but also for a wrong client
/// secret or redirect URL. Only the description differs.
const GITEA_DEAD_GRANTS: [&str; 4] = [
    "client is not authorized",
    "failed PKCE code challenge",
    "token was already used",
    "unable to parse refresh token",
];

/// Where a request carries the client's id and secret.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ClientAuthentication {
    Basic,
    Form,
    /// The provider lists both, but may allow each client only one. Some also fail to decode a secret in the
    /// header, which matters if it has characters such as `+`.
    BasicThenForm,
}

pub(crate) struct TokenEndpoint<'a> {
    pub(crate) provider: &'a Provider<'a>,
    pub(crate) url: String,
    pub(crate) authentication: ClientAuthentication,
}

pub(crate) struct Tokens {
    pub(crate) credentials: Credentials,
    /// Not verified yet.
    pub(crate) id_token: Option<String>,
}

#[derive(Deserialize)]
struct TokenResponse {
    access_token: String,
    refresh_token: Option<String>,
    /// Some providers send the number as a string.
    #[serde(default)]
    expires_in: Value,
    id_token: Option<String>,
}

#[derive(Deserialize)]
struct Refusal {
    error: String,
    error_description: Option<String>,
}

impl TokenEndpoint<'_> {
    /// Sends a code that does not exist. Providers check the client first, so they complain about the code only
    /// if they accept the client.
    pub(crate) async fn check_client(&self) -> Result<(), Error> {
        let bogus = Challenge::random();
        let response = self.post(&self.code_form(&bogus.state, &bogus)).await?;
        match Refusal::from_response(&response) {
            Some(refusal) if refusal.is_dead_grant() => Ok(()),
            // The code does not have this provider's format, so there is no telling.
            Some(refusal) if refusal.error == "invalid_request" && response.code == 400 => Ok(()),
            Some(refusal) => Err(refusal.into_error(&[self.provider.client_secret])),
            None => response.parse::<Refusal>("an OAuth error for a wrong code").map(drop),
        }
    }

    pub(crate) async fn exchange(&self, code: &str, challenge: &Challenge) -> Result<Tokens, Error> {
        let response = self.post(&self.code_form(code, challenge)).await?;
        self.read_tokens(&response, code, None)
    }

    pub(crate) async fn refresh(&self, refresh_token: &str) -> Result<Tokens, Error> {
        let response =
            self.post(&[("grant_type", "refresh_token"), ("refresh_token", refresh_token)]).await?;
        // LemonLDAP::NG answers so for a refresh token that has expired, instead of with `invalid_grant`.
        if matches!(self.provider.kind, ProviderKind::Oidc { .. })
            && response.code == 400
            && Refusal::from_response(&response).is_some_and(|refusal| refusal.error == "invalid_request")
        {
            return Err(Error::Rejected("the sign-in has expired or was revoked: invalid_request".into()));
        }
        self.read_tokens(&response, refresh_token, Some(refresh_token))
    }

    fn code_form<'a>(&'a self, code: &'a str, challenge: &'a Challenge) -> [(&'a str, &'a str); 4] {
        [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", self.provider.redirect_url),
            ("code_verifier", &challenge.verifier),
        ]
    }

    async fn post(&self, fields: &[(&str, &str)]) -> Result<Response, Error> {
        let response = self.post_once(fields, self.authentication).await?;
        // A provider that refuses the client has not spent the code or the refresh token.
        if matches!(self.authentication, ClientAuthentication::BasicThenForm)
            && Refusal::from_response(&response).is_some_and(|refusal| refusal.error == "invalid_client")
        {
            return self.post_once(fields, ClientAuthentication::Form).await;
        }
        Ok(response)
    }

    async fn post_once(
        &self,
        fields: &[(&str, &str)],
        authentication: ClientAuthentication,
    ) -> Result<Response, Error> {
        let Provider { client, client_id, client_secret, .. } = *self.provider;
        let mut fields = fields.to_vec();
        let authorization = match authentication {
            ClientAuthentication::Basic | ClientAuthentication::BasicThenForm => {
                // Unlike elsewhere in HTTP, both parts are encoded as in a form (RFC 6749, 2.3.1).
                let parts = [client_id, client_secret]
                    .map(|part| form_urlencoded::byte_serialize(part.as_bytes()).collect::<String>());
                Some(format!("Basic {}", STANDARD.encode(parts.join(":"))))
            }
            ClientAuthentication::Form => {
                fields.extend([("client_id", client_id), ("client_secret", client_secret)]);
                None
            }
        };
        let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        http::send(client, &self.url, authorization, Some(form)).await
    }

    fn read_tokens(
        &self,
        response: &Response,
        grant: &str,
        old_refresh_token: Option<&str>,
    ) -> Result<Tokens, Error> {
        if let Some(refusal) = Refusal::from_response(response) {
            return Err(refusal.into_error(&[grant, self.provider.client_secret]));
        }
        let TokenResponse { access_token, refresh_token, expires_in, id_token } =
            response.parse("an access token")?;
        let refresh_token =
            refresh_token.filter(|token| !token.is_empty()).or_else(|| old_refresh_token.map(str::to_owned));
        let lifetime = (expires_in.as_u64().or_else(|| expires_in.as_str()?.parse().ok()))
            .or(refresh_token.as_ref().map(|_| ASSUMED_LIFETIME_SECONDS));
        let expires_at_seconds = lifetime.map(|seconds| now_seconds().saturating_add(seconds));
        let credentials = Credentials { access_token, refresh_token, expires_at_seconds, id_token: None };
        Ok(Tokens { credentials, id_token })
    }
}

impl Refusal {
    /// Ignores the status, because GitHub refuses with 200.
    fn from_response(response: &Response) -> Option<Self> {
        serde_json::from_slice(&response.body).ok()
    }

    fn is_dead_grant(&self) -> bool {
        match self.error.as_str() {
            "invalid_grant" => true,
            // Entra's, if the person must sign in again, as for a second factor.
            "interaction_required" => true,
            // GitHub's.
            "bad_verification_code" | "bad_refresh_token" => true,
            "unauthorized_client" => {
                self.error_description.as_deref().is_some_and(|text| GITEA_DEAD_GRANTS.contains(&text))
            }
            _ => false,
        }
    }

    /// Leaves out a description that repeats one of `secrets`.
    fn into_error(self, secrets: &[&str]) -> Error {
        let is_harmless =
            |text: &&str| secrets.iter().all(|secret| secret.is_empty() || !text.contains(secret));
        let reason = describe_error(&self.error, self.error_description.as_deref().filter(is_harmless));
        match self.error.as_str() {
            _ if self.is_dead_grant() => {
                Error::Rejected(format!("the sign-in has expired or was revoked: {reason}"))
            }
            "server_error" | "temporarily_unavailable" => {
                Error::unavailable(format!("the provider failed: {reason}"))
            }
            // Keycloak answers `not_allowed` for a person without its role `offline_access`.
            "invalid_scope" | "not_allowed" => {
                Error::ScopeRefused(format!("the provider refused a scope: {reason}"))
            }
            "unverified_user_email" => {
                Error::Forbidden(format!("the provider refused the account: {reason}"))
            }
            _ => Error::Invalid(format!(
                "the provider refused the client id, secret or redirect URL: {reason}"
            )),
        }
    }
}
