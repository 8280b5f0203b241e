//! Verifies ID tokens with the provider's public keys (OpenID Connect Core 1.0, 3.1.3.7).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use forge_api::{Error, ForgeClient};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde::Deserialize;
use serde_json::Value;

use crate::claims::Claims;
use crate::http::{self, excerpt};

/// How far the provider's clock may be behind ours.
const LEEWAY_SECONDS: u64 = 60;

/// The provider's keys that can verify signatures.
pub(crate) struct KeySet(Vec<PublicKey>);

struct PublicKey {
    id: Option<String>,
    /// Never empty, and never with an HMAC, whose key somebody other than the provider may know.
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

/// The library's type cannot hold the name of an algorithm that it does not know, which the message needs.
#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<Value>,
}

impl KeySet {
    pub(crate) async fn fetch(client: &ForgeClient, url: &str) -> Result<Self, Error> {
        #[derive(Deserialize)]
        struct Document {
            keys: Vec<Value>,
        }
        let document: Document = http::send(client, url, None, None).await?.parse("a key set")?;
        let keys: Vec<_> = document.keys.iter().filter_map(PublicKey::from_jwk).collect();
        if keys.is_empty() {
            return Err(Error::Invalid(
                "the provider has no RSA, P-256, P-384 or Ed25519 key for signatures".into(),
            ));
        }
        Ok(Self(keys))
    }

    /// Checks everything but the nonce, which only the first token of a sign-in has.
    pub(crate) fn verify(&self, token: &str, issuer: &str, client_id: &str) -> Result<Claims, Error> {
        let header = Header::from_token(token).ok_or_else(|| refuse("is not a signed JWT"))?;
        if header.crit.is_some() {
            return Err(refuse("needs an extension that is not supported"));
        }
        let is_offered = |algorithm: &Algorithm| self.0.iter().any(|key| key.algorithms.contains(algorithm));
        let Some(algorithm) = header.alg.parse().ok().filter(is_offered) else {
            let name = excerpt(&header.alg);
            return Err(refuse(&format!(
                "uses the algorithm {name}, which fits none of the provider's public keys; choose RS256 for \
                 this client at the provider"
            )));
        };
        let mut validation = Validation::new(algorithm);
        validation.leeway = LEEWAY_SECONDS;
        validation.set_issuer(&[issuer]);
        validation.set_audience(&[client_id]);
        // The library skips the check of a claim that is missing or has the wrong type, unless it is required.
        validation.set_required_spec_claims(&["iss", "aud", "exp", "sub"]);

        let candidates = (self.0.iter()).filter(|key| {
            key.algorithms.contains(&algorithm) && (header.kid.is_none() || key.id == header.kid)
        });
        for candidate in candidates {
            match jsonwebtoken::decode(token, &candidate.key, &validation) {
                Ok(verified) => return check_parties(verified.claims, issuer, client_id),
                Err(error) if *error.kind() == ErrorKind::InvalidSignature => {}
                Err(error) => return Err(explain(error.kind())),
            }
        }
        Err(refuse("has a signature that none of the provider's keys made"))
    }
}

/// The library is content if ours is one of several issuers or audiences.
fn check_parties(claims: Claims, issuer: &str, client_id: &str) -> Result<Claims, Error> {
    if claims.text("iss") != Some(issuer) {
        return Err(explain(&ErrorKind::InvalidIssuer));
    }
    let is_for_us = match claims.get("azp") {
        Some(party) => party == client_id,
        None => claims.get("aud").and_then(Value::as_array).is_none_or(|audiences| audiences.len() == 1),
    };
    if is_for_us { Ok(claims) } else { Err(refuse("was issued to another party of its audience")) }
}

fn explain(error: &ErrorKind) -> Error {
    match error {
        ErrorKind::InvalidIssuer => refuse("comes from another issuer"),
        ErrorKind::InvalidAudience => refuse("is for another audience than this client"),
        ErrorKind::ExpiredSignature => {
            refuse("has expired; check the clocks of this node and of the provider")
        }
        ErrorKind::MissingRequiredClaim(claim) => refuse(&format!("has no valid claim {claim}")),
        _ => refuse("is not a signed JWT"),
    }
}

pub(crate) fn refuse(reason: &str) -> Error {
    Error::Rejected(format!("the ID token {reason}"))
}

impl Header {
    fn from_token(token: &str) -> Option<Self> {
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split_once('.')?.0).ok()?).ok()
    }
}

impl PublicKey {
    /// Returns None for keys of other kinds and purposes, which must not spoil the rest of the set.
    fn from_jwk(jwk: &Value) -> Option<Self> {
        use Algorithm::{ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512};

        let field = |name: &str| jwk[name].as_str();
        if field("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let (mut algorithms, key) = match (field("kty")?, field("crv")) {
            ("RSA", _) => (
                vec![RS256, RS384, RS512, PS256, PS384, PS512],
                DecodingKey::from_rsa_components(field("n")?, field("e")?),
            ),
            ("EC", Some("P-256")) => (vec![ES256], DecodingKey::from_ec_components(field("x")?, field("y")?)),
            ("EC", Some("P-384")) => (vec![ES384], DecodingKey::from_ec_components(field("x")?, field("y")?)),
            ("OKP", Some("Ed25519")) => (vec![EdDSA], DecodingKey::from_ed_components(field("x")?)),
            _ => return None,
        };
        if let Some(only) = field("alg") {
            algorithms = vec![only.parse().ok().filter(|only| algorithms.contains(only))?];
        }
        Some(Self { id: field("kid").map(str::to_owned), algorithms, key: key.ok()? })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn key_serves_only_the_algorithms_that_fit_it() {
        let algorithms = |jwk: Value| PublicKey::from_jwk(&jwk).map(|key| key.algorithms);
        let rsa = |name: &str, value: &str| {
            algorithms(json!({"kty": "RSA", "n": "AQAB", "e": "AQAB", name: value}))
        };
        assert_eq!(rsa("alg", "PS256"), Some(vec![Algorithm::PS256]));
        for (name, value) in [("alg", "HS256"), ("alg", "ES256"), ("alg", "RSA-OAEP"), ("use", "enc")] {
            assert_eq!(rsa(name, value), None, "{value}");
        }
        assert_eq!(algorithms(json!({"kty": "oct", "k": "AQAB"})), None);
    }
}
