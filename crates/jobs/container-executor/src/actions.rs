//! Prepares a job's published actions and Node.js runtimes before its container starts.

use std::path::Path;

use containers::sidecar::Volume;
use containers::{ContainerExtras, Mount};
use job_context::contexts::TOOL_CACHE;

use super::images::ImageSource;
use super::machine::ContainerMachine;
use super::node_runtime;
use crate::requests::EngineRequests;
use attempt::attempt_state::RunningAttempt;
use attempt::disk::directories::{ACTIONS_MOUNT, AttemptDirectory, RUNTIMES_MOUNT};
use attempt::error::AttemptError;
use attempt::published::error::ActionError;
use attempt::published::provider::{ActionNeeds, old_node_notice, retry_fetch};

/// Returns a volume that ends with the job, if actions could not install their tools otherwise.
pub(super) fn tool_cache_for_read_only_root(extras: &ContainerExtras) -> Option<Volume> {
    let is_needed = extras.options.read_only && !extras.mount_points().any(|path| path == TOOL_CACHE);
    is_needed.then(|| Volume { name: None, path: TOOL_CACHE.to_owned(), read_only: false })
}

/// Fetches the job's actions and the Node.js versions that they need. Returns the mounts for the job's
/// container and lines for the log. `image` is the job's image.
pub(super) async fn fetch(
    machine: &ContainerMachine,
    running: &RunningAttempt,
    image: ImageSource<'_>,
) -> Result<(Vec<Mount>, Vec<String>), AttemptError> {
    let needed = ActionNeeds::from_steps(&running.inputs.spec.steps);
    if needed == ActionNeeds::default() {
        return Ok(Default::default());
    }
    let provider = running.action_provider();
    let AttemptDirectory { actions, runtimes, .. } = &running.directories;
    create_directory(actions).await?;
    create_directory(runtimes).await?;
    let mut mounts = vec![Mount::writable(actions.clone(), ACTIONS_MOUNT)];
    for source in &needed.sources {
        let repository = provider.repository(source)?;
        let to = actions.join(source.directory());
        let extract = || async {
            let owner = machine.expected_owner.get().copied();
            let extracted =
                running.node.mirrors.extract_action(&repository, &source.commit, &to, owner).await;
            Ok(extracted.map_err(|error| ActionError::fetch(source, error))?)
        };
        retry_fetch(extract).await?;
    }
    let has_mounts = machine.executor.engine.sidecars().is_some();
    let mut lines = Vec::new();
    mounts.extend(has_mounts.then(|| Mount::read_only(runtimes.clone(), RUNTIMES_MOUNT)));
    for version in needed.node {
        let build = running
            .retry_engine(|| image.with_repull(|| node_runtime::detect_libc(machine, image.name)))
            .await?;
        let (runtime, why_old) =
            retry_fetch(|| async { Ok(provider.node_runtime(version, build).await?) }).await?;
        lines.extend(why_old.map(old_node_notice));
        let name = node_runtime::runtime_name(version);
        if has_mounts {
            create_directory(&runtimes.join(&name)).await?;
            mounts.push(Mount::read_only(runtime, format!("{RUNTIMES_MOUNT}/{name}")));
        } else {
            node_runtime::add_runtime(machine, version, runtime).await.map_err(ActionError::Files)?;
        }
    }
    Ok((mounts, lines))
}

async fn create_directory(directory: &Path) -> Result<(), AttemptError> {
    let created = tokio::fs::create_dir_all(directory).await;
    created.map_err(|error| AttemptError::cannot_prepare(directory, error))
}
