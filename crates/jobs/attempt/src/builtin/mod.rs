//! Actions that the node itself runs for a job.

pub(crate) mod artifacts;
pub(crate) mod cache;
mod checkout;
pub(crate) mod context;
mod credentials;
mod download;
pub(crate) mod error;
mod fork_guard;
pub(crate) mod git_logins;
mod inputs;
mod source_trust;
mod upload;

use domain::BuiltinAction;

use crate::steps::results::BuiltinOutput;
use context::{RawInputs, StepContext};
use error::StepError;

/// Runs a built-in action.
pub(crate) async fn run(
    ctx: &StepContext,
    what: BuiltinAction,
    version: u16,
    with: &RawInputs,
) -> Result<BuiltinOutput, StepError> {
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
    Ok(match what {
        BuiltinAction::Checkout => ctx.node.mirrors.run_operation(|| checkout::run(ctx, with)).await?,
        BuiltinAction::Cache => cache::run(ctx, with).await?,
        BuiltinAction::CacheRestore => cache::restore(ctx, with).await?,
        BuiltinAction::CacheSave => cache::save(ctx, with).await,
        BuiltinAction::UploadArtifact => upload::run(ctx, version, with).await?,
        BuiltinAction::DownloadArtifact => download::run(ctx, version, with).await?,
    })
}

/// Runs an action's post step at the end of the job. `state` is what the action's main step saved.
pub(crate) async fn post(
    ctx: &StepContext,
    what: BuiltinAction,
    with: &RawInputs,
    state: &str,
) -> Result<BuiltinOutput, StepError> {
    match what {
        BuiltinAction::Cache => Ok(cache::post(ctx, with, state).await?),
        _ => Ok(BuiltinOutput::default()),
    }
}
