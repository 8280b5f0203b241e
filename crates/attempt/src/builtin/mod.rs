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

use crate::steps::results::NativeDone;
use context::{Inputs, NativeContext};

/// Runs an action. The error is a message for the person who pushed.
pub(crate) async fn run(
    ctx: &NativeContext,
    what: Native,
    version: u16,
    with: &Inputs,
) -> Result<NativeDone, String> {
    let respell = |(name, value): (&String, &String)| {
        (
            name.clone(),
            if name.eq_ignore_ascii_case("path") { ctx.workspace.respelled(value) } else { value.clone() },
        )
    };
    let with = &with.iter().map(respell).collect();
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
    ctx: &NativeContext,
    what: Native,
    with: &Inputs,
    state: &str,
) -> Result<NativeDone, String> {
    match what {
        Native::Cache => cache::post(ctx, with, state).await,
        _ => Ok(NativeDone::default()),
    }
}
