//! A GitHub App: creates it from a manifest, calls GitHub as the App, and reads its webhooks.

mod app;
mod events;
mod manifest;
mod missed_webhooks;

pub use app::{App, sign_jwt};
pub use events::{RerunRequest, RerunTarget, repository_id, rerun_request};
pub use manifest::{CreatedApp, app_name, convert_manifest, manifest, manifest_form_url};
pub use missed_webhooks::MissedWebhooks;
