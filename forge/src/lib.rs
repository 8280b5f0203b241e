//! Receives webhooks: recognises the forge, checks the signature, and translates the event into Troupe's
//! terms. Also builds the requests for commit statuses.
//!
//! The crate is pure: its inputs are headers, bytes, a secret and the time. Must not depend on HTTP servers
//! or clients, the cluster or workflows. Everything specific to a forge is in the module of that forge.

mod activity;
pub mod app;
mod bitbucket;
mod body;
mod deliveries;
mod detect;
mod event;
mod generic;
mod gitea;
mod github;
mod gitlab;
mod gogs;
mod hub;
mod json;
pub mod missed;
mod payload;
mod refs;
mod shortened;
mod signature;
mod stash;
pub mod status;
mod whole;

use sha2::{Digest, Sha256};

pub use activity::{Activity, Place};
pub use deliveries::{Deliveries, Delivery};
pub use detect::Forge;
pub use event::{
    Action, ChangedPaths, Commit, Event, Person, PullRequest, Push, RefChange, RefKind, Repository, Side,
};
pub use signature::check_secret;

/// Looks up headers by lower-case name.
pub trait Headers {
    /// The first value of the header, if it exists and is text.
    fn get(&self, name: &str) -> Option<&str>;
}

impl<S: AsRef<str>> Headers for std::collections::BTreeMap<&str, S> {
    fn get(&self, name: &str) -> Option<&str> {
        std::collections::BTreeMap::get(self, name).map(AsRef::as_ref)
    }
}

/// A webhook with a valid signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Received {
    pub forge: Forge,
    /// The forge's id of the delivery with a prefix (`github:<id>`). Empty when the forge sent none.
    pub key: String,
    /// The forge's name of the event, at most 100 characters.
    pub event_name: String,
    /// The repository named in the body. Its name is empty when the body has none.
    pub repository: Repository,
    /// The person who caused the event, according to the forge. Never taken from the author of a commit.
    pub sender: Person,
    /// SHA-256 of the event name and the body, so the same body under a new delivery id is the same delivery.
    /// If the signature covers the delivery id, only that id is hashed: then the sender decides which
    /// deliveries are the same.
    pub digest: [u8; 32],
    /// The events in the webhook, in the order of the body. Usually one; several if a push moved several
    /// refs. Never empty.
    pub what: Vec<What>,
    /// The body as JSON.
    pub json: Vec<u8>,
}

/// The result of a webhook, or of one of its events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum What {
    /// An event that may start workflows.
    Event(Event),
    /// The reason why no run can follow, for the answer to the forge.
    NoRun(String),
}

/// Why a webhook was rejected. Nothing in it was used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    /// No header that identifies a forge.
    #[error(
        "no webhook headers: expected X-Forgejo-Event, X-Gitea-Event, X-Gogs-Event, X-GitHub-Event, X-Gitlab-Event, \
         X-Event-Key or webhook-id"
    )]
    UnknownForge,
    #[error("signature: {why}")]
    Unauthorized { why: &'static str },
    /// The signature is valid, but the payload is not.
    #[error("payload: {why}")]
    Malformed {
        /// What was found and what was expected.
        why: String,
    },
}

/// Checks and reads a webhook.
///
/// The signature is checked over the raw bytes, in constant time, before anything is parsed. `now` is in
/// seconds since 1970 and is used for signatures that carry a time.
pub fn receive(headers: &dyn Headers, body: &[u8], secret: &str, now: u64) -> Result<Received, Rejected> {
    let (forge, event_name) = detect::detect(headers).ok_or(Rejected::UnknownForge)?;
    signature::check(forge, headers, body, secret, now)?;
    let signed_id = signature::signed_id(forge, headers, secret);
    let digest = match &signed_id {
        Some(id) => digest("webhook-id", id.as_bytes()),
        None => digest(&event_name, body),
    };
    let id = match &signed_id {
        Some(id) => detect::usable(id),
        None => detect::delivery_id(forge, headers, &digest),
    };
    let json = json::repaired(body::json(headers.get("content-type").unwrap_or_default(), body)?);
    let read = match forge {
        Forge::GitHub => github::read(&event_name, &json),
        Forge::Gitea | Forge::Forgejo => gitea::read(&event_name, &json),
        Forge::Gogs => gogs::read(&event_name, &json),
        Forge::GitLab => gitlab::read(&json),
        Forge::Bitbucket => bitbucket::read(&event_name, &json),
        Forge::BitbucketDataCenter => stash::read(&event_name, &json),
        Forge::Generic => generic::read(&json),
    }?;
    Ok(Received {
        forge,
        key: id.map(|id| format!("{}:{id}", forge.as_str())).unwrap_or_default(),
        digest,
        event_name,
        repository: read.repository,
        sender: read.sender,
        what: read.what,
        json: json.into_owned(),
    })
}

fn digest(event_name: &str, body: &[u8]) -> [u8; 32] {
    let mut hasher = Sha256::new();
    // Include the length, so that no other pair of name and body gives the same bytes.
    hasher.update((event_name.len() as u64).to_le_bytes());
    hasher.update(event_name);
    hasher.update(body);
    hasher.finalize().into()
}
