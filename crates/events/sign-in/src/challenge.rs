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
    /// How often the provider has refused the scopes of this sign-in.
    #[serde(default)]
    pub refusals: u8,
}

/// What a sign-in asks for beyond the scopes that it needs.
pub(crate) struct OptionalScopes {
    pub(crate) groups: bool,
    pub(crate) offline_access: bool,
}

/// A provider lists the scopes of all its clients, and does not say which one it refuses. So these are tried in turn.
static TRIES: [OptionalScopes; 4] = [
    OptionalScopes { groups: true, offline_access: true },
    OptionalScopes { groups: false, offline_access: true },
    OptionalScopes { groups: true, offline_access: false },
    OptionalScopes { groups: false, offline_access: false },
];

impl Challenge {
    #[must_use]
    pub fn random() -> Self {
        let random = || URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>());
        Self { state: random(), nonce: random(), verifier: random(), refusals: 0 }
    }

    /// Returns the challenge for another try after [`Error::ScopeRefused`], or None if nothing is left to do without.
    #[must_use]
    pub fn with_fewer_scopes(&self) -> Option<Self> {
        let refusals = self.refusals.checked_add(1).filter(|next| usize::from(*next) < TRIES.len())?;
        Some(Self { refusals, ..Self::random() })
    }

    /// Returns a challenge that asks only for the scopes that a sign-in needs.
    pub(crate) fn without_optional_scopes() -> Self {
        Self { refusals: TRIES.len() as u8 - 1, ..Self::random() }
    }

    pub(crate) fn optional_scopes(&self) -> &'static OptionalScopes {
        &TRIES[usize::from(self.refusals).min(TRIES.len() - 1)]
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
