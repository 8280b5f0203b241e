//! Actions that the node itself runs for a job.

mod access;
pub(crate) mod artifacts;
mod cache;
pub(crate) mod checkout;
pub mod credentials;
mod download;
pub mod error;
mod fork_guard;
pub(crate) mod git_logins;
pub mod inputs;
mod recorded_checkout;
mod source_trust;
mod upload;

use std::sync::Arc;

use domain::BuiltinAction;

use crate::job_files::JobFiles;
use crate::machine::step::{RawInputs, StepContext};
use crate::steps::results::BuiltinOutput;
use error::StepError;

/// Runs a built-in action.
pub async fn run(
    ctx: &StepContext,
    files: &Arc<JobFiles>,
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
        BuiltinAction::Checkout => {
            ctx.node.mirrors.run_operation(|| checkout::run(ctx, files, version, with)).await?
        }
        BuiltinAction::Cache => cache::run(ctx, files, with).await?,
        BuiltinAction::CacheRestore => cache::restore(ctx, files, with).await?,
        BuiltinAction::CacheSave => cache::save(ctx, files, with).await,
        BuiltinAction::UploadArtifact => upload::run(ctx, files, version, with).await?,
        BuiltinAction::DownloadArtifact => download::run(ctx, files, version, with).await?,
    })
}

/// Runs an action's post step at the end of the job. `state` is what the action's main step saved.
pub(crate) async fn post(
    ctx: &StepContext,
    files: &Arc<JobFiles>,
    what: BuiltinAction,
    with: &RawInputs,
    state: &str,
) -> Result<BuiltinOutput, StepError> {
    match what {
        BuiltinAction::Cache => Ok(cache::post(ctx, files, with, state).await?),
        _ => Ok(BuiltinOutput::default()),
    }
}
