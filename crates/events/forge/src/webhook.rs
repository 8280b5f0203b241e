//! Verifies a webhook and passes it to the parser of its forge.
//!
//! A forge's `dialect` knows its headers, its signatures and the format of its payloads.

use sha2::{Digest, Sha256};

use crate::dialect::valid_delivery_id;
use crate::signature::{SignedRequest, unauthorized};
use crate::{Forge, Headers, ParsedEvent, Person, Repository, WebhookError, body, json};

const MAX_EVENT_NAME_CHARS: usize = 100;

/// A webhook with a valid signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Webhook {
    pub forge: Forge,
    /// The forge's name and delivery id, such as `github:<id>`. Empty if the forge sent no id.
    pub key: String,
    /// The forge's name of the event, at most 100 characters.
    pub event_name: String,
    /// The repository named in the body. Its name is empty when the body has none.
    pub repository: Repository,
    /// The person who caused the event, according to the forge. Never taken from the author of a commit.
    pub sender: Person,
    /// A SHA-256 hash for deduplication. It covers the event name and the body, so replaying a body under a
    /// new delivery id starts no new run. If the delivery id is signed, the hash covers only that id, which
    /// lets the sender decide what counts as a duplicate.
    pub digest: [u8; 32],
    /// The events in the webhook, in the order of the body. Usually one; several if a push moved several
    /// refs. Never empty.
    pub events: Vec<ParsedEvent>,
    /// The JSON body, after any form decoding.
    pub json: Vec<u8>,
}

/// Verifies and parses a webhook.
///
/// The signature is checked over the raw bytes, in constant time, before anything is parsed. `now` is in
/// seconds since 1970 and is used for signatures that carry a time.
pub fn receive(headers: &dyn Headers, body: &[u8], secret: &str, now: u64) -> Result<Webhook, WebhookError> {
    let (forge, event_name) = detect_forge(headers).ok_or(WebhookError::UnknownForge)?;
    if secret.is_empty() {
        return Err(unauthorized("the repository has no secret to check it with"));
    }

    // A wrong signature is an error. `signed_id` is the forge's delivery id, if the signature covers it.
    let signed_id = forge.dialect().check_signature(&SignedRequest { headers, body, secret, now })?;

    let digest = match signed_id {
        Some(id) => labelled_digest("webhook-id", id.as_bytes()),
        None => labelled_digest(&event_name, body),
    };
    let delivery_id = match signed_id {
        Some(id) => valid_delivery_id(id),
        None => forge.dialect().delivery_id(headers, &digest),
    };

    let content_type = headers.get("content-type").unwrap_or_default();
    let json = json::repair_surrogates(body::extract_json(content_type, body)?);
    parse(forge, delivery_id, digest, event_name, json.into_owned())
}

/// Parses a body that Troupe has built from the forge's API, in place of a webhook that never arrived. It has
/// no signature. The key and the digest depend only on `id`.
pub fn recover(forge: Forge, id: &str, event_name: &str, json: &[u8]) -> Result<Webhook, WebhookError> {
    let digest = labelled_digest("recovered-id", id.as_bytes());
    parse(forge, valid_delivery_id(id), digest, event_name.to_owned(), json.to_vec())
}

/// Identifies the forge from the headers. Returns the forge and the event name that it sent.
fn detect_forge(headers: &dyn Headers) -> Option<(Forge, String)> {
    Forge::ALL.into_iter().find_map(|forge| {
        let name = forge.dialect().event_name(headers)?;
        Some((forge, name.chars().take(MAX_EVENT_NAME_CHARS).collect()))
    })
}

fn parse(
    forge: Forge,
    delivery_id: Option<String>,
    digest: [u8; 32],
    event_name: String,
    json: Vec<u8>,
) -> Result<Webhook, WebhookError> {
    let parsed = forge.dialect().parse_webhook(&event_name, &json)?;
    let key = delivery_id.map(|id| format!("{}:{id}", forge.as_str())).unwrap_or_default();

    Ok(Webhook {
        forge,
        key,
        digest,
        event_name,
        repository: parsed.repository,
        sender: parsed.sender,
        events: parsed.events,
        json,
    })
}

/// Hashes a label together with some bytes.
fn labelled_digest(label: &str, bytes: &[u8]) -> [u8; 32] {
    let mut hasher = Sha256::new();
    // Include the label's length, so that no other label and bytes give the same input.
    hasher.update((label.len() as u64).to_le_bytes());
    hasher.update(label);
    hasher.update(bytes);
    hasher.finalize().into()
}
