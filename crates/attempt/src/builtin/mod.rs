//! Actions that the node itself runs for a job, and steps with a container of their own.

pub(crate) mod artifacts;
pub(crate) mod cache;
pub(crate) mod checkout;
mod container_files;
pub(crate) mod container_step;
pub(crate) mod context;
pub(crate) mod credentials;
mod download;
mod fork_guard;
mod inputs;
mod upload;

use domain::BuiltinAction;

use crate::steps::results::BuiltinOutput;
use context::{RawInputs, StepContext};

/// Runs a built-in action. The error is a message for the user.
pub(crate) async fn run(
    ctx: &StepContext,
    what: BuiltinAction,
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
        BuiltinAction::Checkout => checkout::run(ctx, with).await,
        BuiltinAction::Cache => cache::run(ctx, with).await,
        BuiltinAction::CacheRestore => cache::restore(ctx, with).await,
        BuiltinAction::CacheSave => cache::save(ctx, with).await,
        BuiltinAction::UploadArtifact => upload::run(ctx, version, with).await,
        BuiltinAction::DownloadArtifact => download::run(ctx, version, with).await,
    }
}

/// Runs an action's post step at the end of the job. `state` is what the action's main step saved.
pub(crate) async fn post(
    ctx: &StepContext,
    what: BuiltinAction,
    with: &RawInputs,
    state: &str,
) -> Result<BuiltinOutput, String> {
    match what {
        BuiltinAction::Cache => cache::post(ctx, with, state).await,
        _ => Ok(BuiltinOutput::default()),
    }
}
