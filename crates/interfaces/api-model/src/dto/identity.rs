//! The issuer of the jobs' identity tokens, and its keys.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster_state::ClusterState;
use domain::{IdentityKey, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The issuer of the jobs' identity tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IdentityView {
    /// URL of the issuer, which is the claim `iss`.
    pub issuer: String,
    /// The published keys, oldest first; empty until a job asks for a token or a key is rotated.
    pub keys: Vec<IdentityKeyView>,
}

/// A key that signs identity tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IdentityKeyView {
    /// ID of the key, which a token has as `kid`.
    pub id: String,
    /// Time from which it signs, until the next key does.
    pub signs_from: u64,
    /// True if it signs now.
    pub is_signing: bool,
}

impl IdentityView {
    pub fn from_state(state: &ClusterState, issuer: String, now: Timestamp) -> Self {
        let signing = state.signing_identity_key(now);
        let keys = state.published_identity_keys(now).map(|one| IdentityKeyView {
            id: secrets::key_name(&one.key.modulus),
            signs_from: one.signs_from.0,
            is_signing: signing == Some(&one.key),
        });
        Self { issuer, keys: keys.collect() }
    }
}

/// When a new key takes over.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RotateKey {
    /// Seconds for which it is published before it signs; 3600 if null. The first key signs at once.
    #[schemars(range(max = domain::limits::MAX_KEY_DELAY_SECONDS))]
    pub delay_seconds: Option<u32>,
    /// True to withdraw all other keys at once, with the tokens that they have signed.
    pub revoke: bool,
}

/// The discovery document of OpenID Connect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OpenIdConfiguration {
    /// URL of the issuer.
    pub issuer: String,
    /// URL of its keys.
    pub jwks_uri: String,
    /// Always `id_token`.
    pub response_types_supported: Vec<String>,
    /// Always `public`.
    pub subject_types_supported: Vec<String>,
    /// Always `RS256`.
    pub id_token_signing_alg_values_supported: Vec<String>,
    /// Always `openid`.
    pub scopes_supported: Vec<String>,
    /// The claims that a token can have.
    pub claims_supported: Vec<String>,
}

/// A JSON Web Key Set (RFC 7517).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeySet {
    /// The published keys.
    pub keys: Vec<PublicKey>,
}

/// A public RSA key (RFC 7518).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PublicKey {
    /// Always `RSA`.
    pub kty: String,
    /// Always `RS256`.
    pub alg: String,
    /// Always `sig`.
    #[serde(rename = "use")]
    pub usage: String,
    /// ID of the key.
    pub kid: String,
    /// Its modulus, in base64url.
    pub n: String,
    /// Its exponent, in base64url.
    pub e: String,
}

impl From<&IdentityKey> for PublicKey {
    fn from(key: &IdentityKey) -> Self {
        let [kty, alg, usage] = ["RSA", "RS256", "sig"].map(str::to_owned);
        let [n, e] = [&key.modulus, &key.exponent].map(|number| URL_SAFE_NO_PAD.encode(number));
        Self { kty, alg, usage, kid: secrets::key_name(&key.modulus), n, e }
    }
}
