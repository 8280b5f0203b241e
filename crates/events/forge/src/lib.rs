//! Receives webhooks: recognises the forge, checks the signature, and converts the event to a
//! forge-independent form. Also builds the requests for commit statuses.
//!
//! The crate does no I/O: its inputs are headers, bytes, a secret and the time. Each forge's specifics are in
//! a module named after the forge, which implements `Dialect`. The crate `forge-api` sends the requests.

mod activity;
mod bitbucket;
mod bitbucket_server;
mod body;
mod deliveries;
mod dialect;
mod error;
mod event;
mod full_payload;
mod generic;
mod gitea;
pub mod github;
mod github_format;
mod gitlab;
mod gogs;
mod headers;
mod json;
mod kind;
pub mod missed;
mod payload;
mod refs;
mod signature;
pub mod status;
mod truncating_json;
mod webhook;

pub use activity::{Activity, BuildTarget};
pub use deliveries::{Deliveries, Delivery};
pub use error::WebhookError;
pub use event::{
    Action, ChangedPaths, Commit, Event, ParsedEvent, Person, PullRequest, Push, RefChange, RefKind,
    Repository, Side,
};
pub use headers::Headers;
pub use kind::Forge;
pub use signature::check_secret;
pub use webhook::{Webhook, receive, recover};
