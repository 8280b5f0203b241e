//! The random values that tie a provider's answer to the browser that asked for it.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use forge_api::Error;
use reqwest::Url;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::Provider;

/// Use it for one sign-in only.
#[derive(Clone, Serialize, Deserialize)]
pub struct Challenge {
    /// Comes back in the callback's query.
    pub state: String,
    /// Comes back in the ID token.
    pub nonce: String,
    /// Without it the code is worthless (RFC 7636).
    pub verifier: String,
}

impl Challenge {
    #[must_use]
    pub fn random() -> Self {
        let random = || URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>());
        Self { state: random(), nonce: random(), verifier: random() }
    }

    /// Adds the parameters of an authorization request to `endpoint`, which may have a query already.
    pub(crate) fn authorize_url(
        &self,
        provider: &Provider<'_>,
        endpoint: &str,
        extra: &[(&str, &str)],
    ) -> Result<String, Error> {
        let digest = URL_SAFE_NO_PAD.encode(Sha256::digest(&self.verifier));
        let common = [
            ("response_type", "code"),
            ("client_id", provider.client_id),
            ("redirect_uri", provider.redirect_url),
            ("state", &self.state),
            ("code_challenge", &digest),
            ("code_challenge_method", "S256"),
        ];
        Url::parse_with_params(endpoint, common.iter().chain(extra))
            .map(String::from)
            .map_err(|error| Error::Invalid(format!("the provider's URL is not valid: {error}")))
    }
}
