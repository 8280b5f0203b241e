//! A GitHub App: creates it from a manifest, calls GitHub as the App, and reads its webhooks.

mod app;
mod events;
mod manifest;

pub use app::{App, sign_jwt};
pub use events::{RerunRequest, repository_id, rerun_request};
pub use manifest::{CreatedApp, convert_manifest, manifest, manifest_form_url};
