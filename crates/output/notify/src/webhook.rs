//! Signs and posts messages as the Standard Webhooks specification describes, with a symmetric key.

use std::error::Error as _;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use domain::WebhookFormat;
use egress::{Refused, Trust, http};
use hmac::{Hmac, KeyInit, Mac};
use reqwest::{RequestBuilder, Response, StatusCode, Url};
use sha2::Sha256;

use crate::message::Message;
use crate::{Error, Failure, chat, invalid};

const SECRET_PREFIX: &str = "whsec_";
const MAX_URL_BYTES: usize = 2048;
/// How much of an error response is read. It only needs to cover the receiver's error message.
const MAX_RESPONSE_BYTES: usize = 16 * 1024;
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
/// URL segments of at least this length may be tokens, and are redacted.
const MIN_TOKEN_BYTES: usize = 8;

/// Generates a random secret for signing webhooks.
#[must_use]
pub fn new_secret() -> String {
    format!("{SECRET_PREFIX}{}", STANDARD.encode(rand::random::<[u8; 32]>()))
}

pub(crate) fn parse_signing_key(secret: &str) -> Result<Hmac<Sha256>, Error> {
    let encoded = secret.strip_prefix(SECRET_PREFIX).unwrap_or(secret).trim_end_matches('=');
    let bytes = STANDARD_NO_PAD.decode(encoded).ok().filter(|bytes| (24..=64).contains(&bytes.len()));
    let why = "expected whsec_ and 24 to 64 bytes in base64; leave it out to get a random one";
    bytes.and_then(|bytes| Hmac::new_from_slice(&bytes).ok()).ok_or_else(|| invalid("secret", why))
}

pub(crate) fn parse_url(text: &str) -> Result<Url, Error> {
    if text.len() > MAX_URL_BYTES {
        return Err(invalid("url", format!("{} bytes, the limit is {MAX_URL_BYTES}", text.len())));
    }
    let url = Url::parse(text.trim()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.ok_or_else(|| invalid("url", "expected https://HOST/PATH or http://HOST/PATH"))
}

/// Splits the URL of a Matrix room into the endpoint and the access token. Servers want the token in a header.
pub(crate) fn split_matrix_url(mut url: Url) -> Result<(Url, String), Error> {
    let token =
        url.query_pairs().find(|(name, _)| name == "access_token").map(|(_, token)| token.into_owned());
    let has_room = url.path().contains("/rooms/") && url.path().ends_with("/send/m.room.message");
    let why =
        "expected https://SERVER/_matrix/client/v3/rooms/ROOM_ID/send/m.room.message?access_token=TOKEN";
    let token = token.filter(|token| has_room && !token.is_empty()).ok_or_else(|| invalid("url", why))?;
    url.set_query(None);
    Ok((url, token))
}

pub(crate) fn signature(mut key: Hmac<Sha256>, id: &str, timestamp: &str, body: &str) -> String {
    key.update(format!("{id}.{timestamp}.{body}").as_bytes());
    format!("v1,{}", STANDARD.encode(key.finalize().into_bytes()))
}

fn with_signed_body(request: RequestBuilder, key: Hmac<Sha256>, id: &str, body: String) -> RequestBuilder {
    let timestamp = chrono::Utc::now().timestamp().to_string();
    request
        .header("content-type", "application/json")
        .header("user-agent", concat!("troupe/", env!("CARGO_PKG_VERSION")))
        .header("webhook-id", id)
        .header("webhook-timestamp", &timestamp)
        .header("webhook-signature", signature(key, id, &timestamp, &body))
        .body(body)
}

/// Why [`post_signed`] got no answer. The messages do not show the URL.
#[derive(Debug, thiserror::Error)]
pub enum PostError {
    #[error("give it a secret from `openssl rand -base64 32`")]
    InvalidSecret,
    #[error(transparent)]
    Refused(#[from] Refused),
    #[error(transparent)]
    Interrupted(#[from] tokio::task::JoinError),
    #[error("{}", http::root_cause(.0))]
    Unanswered(reqwest::Error),
}

/// Posts JSON to a server of the administrator's, signed like a notification.
///
/// # Errors
/// [`PostError`] if there is no answer.
pub async fn post_signed(
    url: &str,
    secret: &str,
    id: &str,
    body: String,
    timeout: Duration,
) -> Result<Response, PostError> {
    let key = parse_signing_key(secret).map_err(|_| PostError::InvalidSecret)?;
    let client =
        tokio::task::spawn_blocking(move || http::CheckedClient::new(Trust::Registered, timeout)).await?;
    let unsent = |error: reqwest::Error| PostError::Unanswered(error.without_url());
    let request = client.map_err(unsent)?.for_url(url).await?.post(url);
    with_signed_body(request, key, id, body).send().await.map_err(unsent)
}

pub(crate) async fn send(
    message: &Message,
    url: &str,
    secret: &str,
    format: WebhookFormat,
    timeout: Duration,
) -> Result<(), Failure> {
    let key = parse_signing_key(secret).map_err(Failure::temporary)?;
    // A repository's maintainers must not reach servers of the cluster's own network.
    let trust =
        if domain::split_rule_name(&message.rule).0.is_some() { Trust::Others } else { Trust::Registered };
    let unsent = |error: reqwest::Error| {
        let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
        if let Some(refused @ Refused::Private { .. }) = causes.find_map(|cause| cause.downcast_ref()) {
            return refusal(refused);
        }
        Failure::temporary(format!("failed to post the webhook: {}", http::root_cause(&error.without_url())))
    };
    // Building the client blocks, because it reads the system's TLS certificates.
    let client = tokio::task::spawn_blocking(move || http::CheckedClient::new(trust, timeout));
    let client = client.await.map_err(Failure::temporary)?.map_err(unsent)?;
    let client = client.for_url(url).await.map_err(|refused| refusal(&refused))?;
    let request = match format {
        WebhookFormat::Matrix => {
            let (room, token) = parse_url(url).and_then(split_matrix_url).map_err(Failure::temporary)?;
            // The server drops a second message with the same transaction id.
            client.put(format!("{room}/{}", message.id)).bearer_auth(token)
        }
        _ => client.post(url),
    };
    let answer = with_signed_body(request, key, &message.id, chat::body(message, format))
        .send()
        .await
        .map_err(unsent)?;
    if answer.status().is_success() { Ok(()) } else { Err(failure_from_response(answer, url, secret).await) }
}

fn refusal(refused: &Refused) -> Failure {
    let Refused::Private { host, .. } = refused else { return Failure::temporary(refused) };
    let why = format!("{host} is in a private network; only an administrator's rule can send webhooks there");
    Failure { why, retry_after: None }
}

async fn failure_from_response(answer: Response, url: &str, secret: &str) -> Failure {
    let status = answer.status();
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let asked = answer
        .headers()
        .get("retry-after")
        .and_then(|value| common::retry_after::parse(value.to_str().ok()?, now));
    let retry_after = (status != StatusCode::GONE).then(|| asked.unwrap_or_default().min(MAX_RETRY_AFTER));
    let mut body_text = match status.is_redirection() {
        true => "redirects are not followed; put the final URL into the rule".to_owned(),
        false => {
            String::from_utf8_lossy(&http::read_body_prefix(answer, MAX_RESPONSE_BYTES).await).into_owned()
        }
    };
    // Mask the secret and anything in the URL that may be a token, because error pages often echo the path.
    let parts = url.split(['/', '?', '&', '=', ':', '@']).filter(|part| part.len() >= MIN_TOKEN_BYTES);
    for hidden in parts.chain([secret.trim_start_matches(SECRET_PREFIX)]) {
        body_text = body_text.replace(hidden, "***");
    }
    let why = format!("the receiver answered {}: {body_text}", status.as_u16());
    Failure { retry_after, ..Failure::temporary(why.trim_end_matches([':', ' '])) }
}
