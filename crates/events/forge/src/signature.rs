//! Checks that a webhook comes from someone who knows the repository's secret.
//!
//! Forges prove that in three ways: an HMAC-SHA256 of the body, the secret itself as a token, or a signature in
//! the format of the Standard Webhooks specification. All comparisons take constant time.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use crate::{Headers, WebhookError};

/// The largest accepted difference between a signed time and this node's time, in seconds. Standard Webhooks
/// recommends this value.
const TOLERANCE_SECONDS: u64 = 300;
/// The prefix of Standard Webhooks keys.
const SIGNING_KEY_PREFIX: &str = "whsec_";

/// A webhook whose signature is still to be checked.
pub(crate) struct SignedRequest<'a> {
    pub headers: &'a dyn Headers,
    pub body: &'a [u8],
    pub secret: &'a str,
    /// Unix time in seconds.
    pub now: u64,
}

impl<'a> SignedRequest<'a> {
    /// Returns a header, or refuses the webhook with the message `if_missing`.
    pub(crate) fn header(&self, name: &str, if_missing: &'static str) -> Result<&'a str, WebhookError> {
        self.headers.get(name).ok_or(unauthorized(if_missing))
    }

    /// Checks an HMAC-SHA256 of the body, given in hexadecimal.
    pub(crate) fn check_hex(&self, provided: &str) -> Result<(), WebhookError> {
        let signature = hex::decode(provided.trim()).map_err(|_| unauthorized("it is not hexadecimal"))?;
        let expected = mac(self.secret.as_bytes(), &[self.body])?;
        expected.verify_slice(&signature).map_err(|_| unauthorized("it does not match the body"))
    }

    /// Checks a token that is sent as plain text. Compares HMACs of both values, so that timing reveals neither
    /// the length nor a prefix of the secret.
    pub(crate) fn check_token(&self, provided: &str, if_wrong: &'static str) -> Result<(), WebhookError> {
        let secret = self.secret.as_bytes();
        let provided_mac = mac(secret, &[provided.as_bytes()])?.finalize().into_bytes();
        let expected = mac(secret, &[secret])?;
        expected.verify_slice(&provided_mac).map_err(|_| unauthorized(if_wrong))
    }

    /// Whether the secret is a key for Standard Webhooks signatures.
    pub(crate) fn has_signing_key(&self) -> bool {
        self.secret.starts_with(SIGNING_KEY_PREFIX)
    }

    /// Verifies a Standard Webhooks signature. The header has space-separated `v1,<base64>` signatures over
    /// `id.timestamp.body`, and one match is enough. Returns the id.
    pub(crate) fn check_standard(&self) -> Result<&'a str, WebhookError> {
        let id = self.header("webhook-id", "webhook-id is missing")?;
        let timestamp = self.header("webhook-timestamp", "webhook-timestamp is missing")?;
        let signatures = self.header("webhook-signature", "webhook-signature is missing")?;
        let keys = self.possible_keys()?;
        self.check_timestamp(timestamp)?;

        let signed_parts = [id.as_bytes(), b".", timestamp.as_bytes(), b".", self.body];
        let mut expected_macs = Vec::new();
        for key in keys {
            expected_macs.push(mac(&key, &signed_parts)?);
        }

        for signature in signatures.split(' ').filter_map(decode_v1_signature) {
            if expected_macs.iter().any(|expected| expected.clone().verify_slice(&signature).is_ok()) {
                return Ok(id);
            }
        }
        Err(unauthorized("no v1 signature matches the body"))
    }

    /// Returns the keys that the secret may stand for. A secret with the prefix `whsec_` stands for one key. Any other
    /// secret may be a plain password or a key in base64, so both readings are tried.
    fn possible_keys(&self) -> Result<Vec<Vec<u8>>, WebhookError> {
        let mut keys = vec![signing_key(self.secret).map_err(unauthorized)?];
        if let Ok(decoded) = STANDARD.decode(self.secret)
            && !decoded.is_empty()
        {
            keys.push(decoded);
        }
        Ok(keys)
    }

    /// Refuses a signed time that is far from now, so that a recorded request cannot be replayed later.
    fn check_timestamp(&self, timestamp: &str) -> Result<(), WebhookError> {
        let seconds: u64 =
            timestamp.parse().map_err(|_| unauthorized("webhook-timestamp is not a number"))?;
        if seconds.abs_diff(self.now) > TOLERANCE_SECONDS {
            return Err(unauthorized("webhook-timestamp is more than five minutes from this node's time"));
        }
        Ok(())
    }
}

fn decode_v1_signature(signature: &str) -> Option<Vec<u8>> {
    STANDARD.decode(signature.strip_prefix("v1,")?).ok()
}

pub(crate) fn unauthorized(why: &'static str) -> WebhookError {
    WebhookError::Unauthorized { why }
}

/// Feeds the parts, in order, to an HMAC-SHA256.
fn mac(key: &[u8], parts: &[&[u8]]) -> Result<Hmac<Sha256>, WebhookError> {
    let mut mac = Hmac::<Sha256>::new_from_slice(key)
        .map_err(|_| unauthorized("the secret cannot be used as a key"))?;

    for part in parts {
        mac.update(part);
    }
    Ok(mac)
}

/// Validates a webhook secret before it is stored. A secret with the Standard Webhooks prefix `whsec_` must
/// continue with a key in base64.
pub fn check_secret(secret: &str) -> Result<(), &'static str> {
    signing_key(secret).map(drop)
}

/// Decodes a secret that has the prefix `whsec_`. Any other secret is the key as it stands.
fn signing_key(secret: &str) -> Result<Vec<u8>, &'static str> {
    match secret.strip_prefix(SIGNING_KEY_PREFIX) {
        Some(encoded) => match STANDARD.decode(encoded) {
            Ok(key) if !key.is_empty() => Ok(key),
            _ => Err("base64 is expected after whsec_"),
        },
        None => Ok(secret.as_bytes().to_vec()),
    }
}
