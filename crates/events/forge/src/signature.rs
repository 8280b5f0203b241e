//! Checks the signatures of webhooks: HMAC-SHA256 over the raw bytes, or a token, compared in constant time.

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
    /// Returns a header, or refuses the webhook with the message `missing`.
    pub(crate) fn header(&self, name: &str, missing: &'static str) -> Result<&'a str, WebhookError> {
        self.headers.get(name).ok_or(unauthorized(missing))
    }

    /// Checks an HMAC-SHA256 of the body, given in hexadecimal.
    pub(crate) fn check_hex(&self, provided: &str) -> Result<(), WebhookError> {
        let provided = hex::decode(provided.trim()).map_err(|_| unauthorized("it is not hexadecimal"))?;
        mac(self.secret.as_bytes(), &[self.body])?
            .verify_slice(&provided)
            .map_err(|_| unauthorized("it does not match the body"))
    }

    /// Checks a token that is sent as plain text. Compares HMACs of both values, so that timing reveals neither
    /// the length nor a prefix of the secret.
    pub(crate) fn check_token(&self, provided: &str, mismatch: &'static str) -> Result<(), WebhookError> {
        let secret = self.secret.as_bytes();
        let provided = mac(secret, &[provided.as_bytes()])?.finalize().into_bytes();
        mac(secret, &[secret])?.verify_slice(&provided).map_err(|_| unauthorized(mismatch))
    }

    /// Whether the secret is a key for Standard Webhooks signatures.
    pub(crate) fn has_signing_key(&self) -> bool {
        self.secret.starts_with(SIGNING_KEY_PREFIX)
    }

    /// Verifies a Standard Webhooks signature. The header has space-separated `v1,<base64>` signatures over
    /// `id.timestamp.body`, and one match is enough. Returns the id.
    pub(crate) fn check_standard(&self) -> Result<&'a str, WebhookError> {
        let Self { body, secret, now, .. } = *self;
        let id = self.header("webhook-id", "webhook-id is missing")?;
        let timestamp = self.header("webhook-timestamp", "webhook-timestamp is missing")?;
        let provided = self.header("webhook-signature", "webhook-signature is missing")?;
        // A secret without the `whsec_` prefix may be a base64 key or a plain password. Try both readings.
        let bare = STANDARD.decode(secret).ok().filter(|key| !key.is_empty());
        let keys = [Some(signing_key(secret).map_err(unauthorized)?), bare];
        let seconds: u64 =
            timestamp.parse().map_err(|_| unauthorized("webhook-timestamp is not a number"))?;
        if seconds.abs_diff(now) > TOLERANCE_SECONDS {
            return Err(unauthorized("webhook-timestamp is more than five minutes from this node's time"));
        }
        let of_key = |key: Vec<u8>| mac(&key, &[id.as_bytes(), b".", timestamp.as_bytes(), b".", body]);
        let right: Vec<_> = keys.into_iter().flatten().map(of_key).collect::<Result<_, _>>()?;
        let matches = |one: &str| {
            let decoded = one.strip_prefix("v1,").and_then(|encoded| STANDARD.decode(encoded).ok());
            decoded.is_some_and(|bytes| right.iter().any(|right| right.clone().verify_slice(&bytes).is_ok()))
        };
        if provided.split(' ').any(matches) {
            Ok(id)
        } else {
            Err(unauthorized("no v1 signature matches the body"))
        }
    }
}

pub(crate) fn unauthorized(why: &'static str) -> WebhookError {
    WebhookError::Unauthorized { why }
}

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

fn signing_key(secret: &str) -> Result<Vec<u8>, &'static str> {
    match secret.strip_prefix(SIGNING_KEY_PREFIX) {
        Some(encoded) => match STANDARD.decode(encoded) {
            Ok(key) if !key.is_empty() => Ok(key),
            _ => Err("base64 is expected after whsec_"),
        },
        None => Ok(secret.as_bytes().to_vec()),
    }
}
