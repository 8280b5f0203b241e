//! Prepares a job's published actions, Node.js runtimes and tool cache before its container starts.

use std::path::Path;

use containers::sidecar::Volume;
use containers::{ContainerExtras, Mount};
use job_context::contexts::TOOL_CACHE;

use super::container_files::ContainerFiles;
use super::images::ImageSource;
use super::machine::ContainerMachine;
use super::node_runtime;
use crate::requests::EngineRequests;
use attempt::attempt_state::RunningAttempt;
use attempt::disk::directories::{ACTIONS_MOUNT, AttemptDirectory, CONTROL_MOUNT, RUNTIMES_MOUNT};
use attempt::error::AttemptError;
use attempt::published::error::ActionError;
use attempt::published::provider::{ActionNeeds, old_node_notice, retry_fetch};
use shortcuts::Shortcut;

/// Returns the volume for tools that actions install. Returns `None` if the job has no JavaScript action, may
/// not use the tool cache, or mounts another volume at its path. The init copies tools from the volume and into it. It is
/// read-only for a job that may not change the tools, and for one that starts from a snapshot.
///
/// There is one volume per slot, because a job may replace a tool that another is copying. There is also one per
/// image, because a tool may need that image's libraries.
pub(super) async fn tool_cache_volume(
    running: &RunningAttempt,
    image: ImageSource<'_>,
    has_snapshot: bool,
) -> Result<Option<Volume>, AttemptError> {
    let is_taken = running.inputs.containers.extras.volumes.iter().any(|volume| volume.path == TOOL_CACHE);
    let inputs = &running.inputs;
    let Ok(stamp) = running.check_shortcut(Shortcut::Tools) else { return Ok(None) };
    let repo = inputs
        .repo
        .as_ref()
        .filter(|_| !is_taken && !ActionNeeds::from_steps(&inputs.spec.steps).node.is_empty());
    let Some(((repo, _), sidecars)) = repo.zip(image.executor.engine.sidecars()) else { return Ok(None) };
    let id = running.retry_engine(|| image.with_repull(|| sidecars.image_id(image.name))).await?;
    let state = running.node.replica.view();
    let generation = state.tool_generations().get(&(*repo, running.node.options.node)).copied();
    let mut volume = Volume::for_tools(*repo, running.task.slot, &id, generation, &kept_tools_path());
    volume.name = volume.name.map(|(repo, name)| (repo, format!("{name}-{}", stamp.as_str())));
    Ok(Some(match state.may_install_tools(running.task.attempt) && !has_snapshot {
        true => volume,
        false => for_copying(volume),
    }))
}

/// Returns a volume that ends with the job, if actions could not install their tools otherwise.
pub(super) fn tool_cache_for_read_only_root(extras: &ContainerExtras) -> Option<Volume> {
    let is_needed = extras.options.read_only && !extras.mount_points().any(|path| path == TOOL_CACHE);
    is_needed.then(|| Volume { name: None, path: TOOL_CACHE.to_owned(), read_only: false })
}

/// Lets the init copy tools from a volume, but not add any.
pub(super) fn for_copying(tools: Volume) -> Volume {
    Volume { read_only: true, ..tools }
}

pub(super) fn kept_tools_path() -> String {
    format!("{CONTROL_MOUNT}/{}", job_protocol::wire::TOOLS)
}

/// Lets the job's user add tools to their volume, which the engine creates for root. A failure only costs a download.
pub(super) async fn open_kept_tools(machine: &ContainerMachine) {
    let Some(container) = ContainerFiles::open(machine) else { return };
    let opened = container.upload_tar(|to| {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Directory);
        header.set_mode(0o777);
        header.set_size(0);
        let mut tar = tar::Builder::new(to);
        tar.append_data(&mut header, kept_tools_path().trim_start_matches('/'), std::io::empty())?;
        tar.finish()
    });
    if let Err(error) = opened.await {
        tracing::warn!(%error, "cannot let a job keep the tools that it installs");
    }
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
