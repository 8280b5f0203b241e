//! Calls the APIs of forges. [`ForgeApi`] is the same for all of them. What is particular to a forge is in the
//! module named after it, which has its `Conventions` and implements `Platform`.
//!
//! The modules form layers, from the bottom:
//! 1. plain values: `model`, `conventions`, `response`, `error`;
//! 2. sending requests: `client`, `api`, `request`;
//! 3. the trait in `platform`, and each forge's module;
//! 4. `forges`, which chooses among those, and the calls that are the same for all forges, such as `repos` and `refs`.
//!
//! The crate `forge` has the parts that need no I/O: webhooks, and the requests for commit statuses.

mod accounts;
pub mod actions;
mod api;
mod client;
mod comments;
mod conventions;
mod deployments;
mod error;
mod forges;
mod gitea;
pub mod github;
mod github_format;
mod gitlab;
mod job_tokens;
mod missed_webhooks;
mod model;
mod platform;
mod refs;
mod repos;
mod request;
mod response;
mod statuses;
mod webhooks;

pub use accounts::OAuthApplication;
pub use api::ForgeApi;
pub use client::{ForgeClient, now_seconds};
pub use comments::FailureComment;
pub use conventions::OAuthEndpoints;
pub use deployments::takes_deployment;
pub use error::{Error, FailedCall};
pub use forges::{
    can_resend_webhooks, default_api_url, default_web_url, ends_with_api_path, oauth_endpoints,
};
pub use github::status_checks::CheckDetails;
pub use missed_webhooks::{DeliveryLog, MissedWebhooks};
pub use model::{
    Account, Deployment, ForgeRef, ForgeRepo, JobAccount, JobToken, JobTokenRequest, MissedPush,
    OpenPullRequest,
};
pub use response::ForgeResponse;
pub use webhooks::{ExistingWebhooks, NewWebhook};
