//! Calls the forges and identity providers that the cluster is connected to.

mod activity_feed;
mod check_runs;
mod error;
mod forge_api;
mod forge_client;
mod gitea;
mod github;
pub mod github_app;
mod github_format;
mod gitlab;
mod request;
pub mod sign_in;
mod webhooks;

pub use activity_feed::MissedPush;
pub use check_runs::{AnnotationLevel, CheckAnnotation, CheckRun};
pub use error::{Error, FailedCall};
pub use forge_api::{Account, ForgeApi, ForgeRepo, default_api_url};
pub use forge_client::{ForgeClient, ForgeResponse};
