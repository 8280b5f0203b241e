//! Calls the APIs of forges. [`ForgeApi`] is the same for all of them. What is particular to a forge is in the
//! module named after it, which implements `Platform`.
//!
//! The crate `forge` has the parts that need no I/O: webhooks, and the requests for commit statuses.

pub mod actions;
mod api;
mod client;
mod deployments;
mod error;
mod gitea;
pub mod github;
mod github_format;
mod gitlab;
mod job_tokens;
mod missed_webhooks;
mod platform;
mod refs;
mod request;
mod statuses;
mod webhooks;

pub use api::{Account, ForgeApi, ForgeRepo, MissedPush};
pub use client::{ForgeClient, ForgeResponse, now_seconds};
pub use deployments::{Deployment, takes_deployment};
pub use error::{Error, FailedCall};
pub use job_tokens::{JobAccount, JobToken, JobTokenRequest};
pub use missed_webhooks::{DeliveryLog, MissedWebhooks};
pub use platform::{
    OAuthEndpoints, can_resend_webhooks, default_api_url, default_web_url, ends_with_api_path,
    oauth_endpoints,
};
pub use refs::{ForgeRef, OpenPullRequest};
pub use statuses::CheckDetails;
