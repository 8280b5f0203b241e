//! Checks the signatures of webhooks: HMAC-SHA256 over the raw bytes, or a token, compared in constant time.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use crate::{Forge, Headers, WebhookError};

/// The largest accepted difference between a signed time and this node's time, in seconds. Standard Webhooks
/// recommends this value.
const TOLERANCE_SECONDS: u64 = 300;
/// The prefix of Standard Webhooks keys.
const SIGNING_KEY_PREFIX: &str = "whsec_";

pub(crate) fn check(
    forge: Forge,
    headers: &dyn Headers,
    body: &[u8],
    secret: &str,
    now: u64,
) -> Result<(), WebhookError> {
    if secret.is_empty() {
        return Err(unauthorized("the repository has no secret to check it with"));
    }
    match forge {
        Forge::GitHub => {
            let provided =
                headers.get("x-hub-signature-256").ok_or(unauthorized("X-Hub-Signature-256 is missing"))?;
            let hex = provided
                .strip_prefix("sha256=")
                .ok_or(unauthorized("X-Hub-Signature-256 does not begin with sha256="))?;
            check_hex(hex, body, secret)
        }
        Forge::Gitea => check_hex(
            headers.get("x-gitea-signature").ok_or(unauthorized("X-Gitea-Signature is missing"))?,
            body,
            secret,
        ),
        Forge::Forgejo => check_hex(
            headers.get("x-forgejo-signature").ok_or(unauthorized("X-Forgejo-Signature is missing"))?,
            body,
            secret,
        ),
        Forge::Gogs => check_hex(
            headers.get("x-gogs-signature").ok_or(unauthorized("X-Gogs-Signature is missing"))?,
            body,
            secret,
        ),
        // The secret determines which of GitLab's two methods applies. A signing key must not be accepted as
        // a plain token: anyone who saw the key could send it.
        Forge::GitLab if secret.starts_with(SIGNING_KEY_PREFIX) => check_standard(headers, body, secret, now),
        Forge::GitLab => check_token(
            headers.get("x-gitlab-token").ok_or(unauthorized("X-Gitlab-Token is missing"))?,
            secret,
        ),
        // Bitbucket sends SHA-256 in `X-Hub-Signature`, although other forges use that header for SHA-1.
        Forge::Bitbucket | Forge::BitbucketDataCenter => {
            let provided =
                headers.get("x-hub-signature").ok_or(unauthorized("X-Hub-Signature is missing"))?;
            let hex = provided
                .strip_prefix("sha256=")
                .ok_or(unauthorized("X-Hub-Signature does not begin with sha256="))?;
            check_hex(hex, body, secret)
        }
        Forge::Generic => check_standard(headers, body, secret, now),
    }
}

fn unauthorized(why: &'static str) -> WebhookError {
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

fn check_hex(provided: &str, body: &[u8], secret: &str) -> Result<(), WebhookError> {
    let provided = hex::decode(provided.trim()).map_err(|_| unauthorized("it is not hexadecimal"))?;
    mac(secret.as_bytes(), &[body])?
        .verify_slice(&provided)
        .map_err(|_| unauthorized("it does not match the body"))
}

/// Checks a token that is sent as plain text. Compares HMACs of both values, so that timing reveals neither
/// the length nor a prefix of the secret.
fn check_token(provided: &str, secret: &str) -> Result<(), WebhookError> {
    let provided = mac(secret.as_bytes(), &[provided.as_bytes()])?.finalize().into_bytes();
    mac(secret.as_bytes(), &[secret.as_bytes()])?
        .verify_slice(&provided)
        .map_err(|_| unauthorized("X-Gitlab-Token does not match the secret"))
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

/// Returns the `webhook-id` header if the signature covers it, which only Standard Webhooks signatures do.
pub(crate) fn signed_id(forge: Forge, headers: &dyn Headers, secret: &str) -> Option<String> {
    let standard =
        forge == Forge::Generic || forge == Forge::GitLab && secret.starts_with(SIGNING_KEY_PREFIX);
    headers.get("webhook-id").filter(|_| standard).map(str::to_owned)
}

/// Verifies a Standard Webhooks signature. The header has space-separated `v1,<base64>` signatures over
/// `id.timestamp.body`, and one match is enough.
fn check_standard(headers: &dyn Headers, body: &[u8], secret: &str, now: u64) -> Result<(), WebhookError> {
    let id = headers.get("webhook-id").ok_or(unauthorized("webhook-id is missing"))?;
    let timestamp = headers.get("webhook-timestamp").ok_or(unauthorized("webhook-timestamp is missing"))?;
    let provided = headers.get("webhook-signature").ok_or(unauthorized("webhook-signature is missing"))?;
    // A secret without the `whsec_` prefix may be a base64 key or a plain password. Try both readings.
    let bare = STANDARD.decode(secret).ok().filter(|key| !key.is_empty());
    let keys = [Some(signing_key(secret).map_err(unauthorized)?), bare];
    let seconds: u64 = timestamp.parse().map_err(|_| unauthorized("webhook-timestamp is not a number"))?;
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
        Ok(())
    } else {
        Err(unauthorized("no v1 signature matches the body"))
    }
}
