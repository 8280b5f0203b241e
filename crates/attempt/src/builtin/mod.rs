//! Actions that the node itself runs for a job, and steps with a container of their own.

pub(crate) mod artifacts;
mod cache;
pub(crate) mod checkout;
mod container_files;
pub(crate) mod container_step;
pub(crate) mod context;
mod credentials;
mod download;
mod fork_guard;
mod inputs;
mod upload;

use domain::Native;

use crate::steps::results::BuiltinOutput;
use context::{RawInputs, StepContext};

/// Runs an action. The error is a message for the person who pushed.
pub(crate) async fn run(
    ctx: &StepContext,
    what: Native,
    version: u16,
    with: &RawInputs,
) -> Result<BuiltinOutput, String> {
    let translate = |(name, value): (&String, &String)| {
        (
            name.clone(),
            if name.eq_ignore_ascii_case("path") {
                ctx.workspace.translate_paths(value)
            } else {
                value.clone()
            },
        )
    };
    let with = &with.iter().map(translate).collect();
    match what {
        Native::Checkout => checkout::run(ctx, with).await,
        Native::Cache => cache::run(ctx, with).await,
        Native::CacheRestore => cache::restore(ctx, with).await,
        Native::CacheSave => cache::save(ctx, with).await,
        Native::UploadArtifact => upload::run(ctx, version, with).await,
        Native::DownloadArtifact => download::run(ctx, version, with).await,
    }
}

/// Runs an action's work at the end of the job. `state` comes from the result of the action's main step.
pub(crate) async fn post(
    ctx: &StepContext,
    what: Native,
    with: &RawInputs,
    state: &str,
) -> Result<BuiltinOutput, String> {
    match what {
        Native::Cache => cache::post(ctx, with, state).await,
        _ => Ok(BuiltinOutput::default()),
    }
}
