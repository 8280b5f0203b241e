//! Starts a job's rootful Docker engine, which ends with the job.

use std::sync::Arc;
use std::time::Duration;

use containers::sidecar::ServiceHealth;
use containers::{ContainerId, ContainerRole, Mount, SidecarSpec};
use job_protocol::docker_wire::{ENGINE_DIRECTORY, NODE_DIRECTORY};
use tokio::time::Instant;

use super::images::ImageSource;
use super::reuse::EngineReuse;
use super::{ContainerExecutor, mounts};
use crate::requests::EngineRequests;
use attempt::attempt_state::{RunningAttempt, container_lease};
use attempt::disk::directories::TEMP_MOUNT;
use attempt::error::AttemptError;
use attempt::inputs::containers::JobEngine;

/// The job controls its engine, and may have made it hang.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts the job's own Docker engine and waits until it answers or the deadline passes. Returns `None` if
/// the job has no engine.
pub(super) async fn start(
    executor: &Arc<ContainerExecutor>,
    running: &mut RunningAttempt,
    deadline: Instant,
    temp: Mount,
) -> Result<Option<ContainerId>, AttemptError> {
    let Some(JobEngine { extras, resources }) = running.inputs.containers.engine.clone() else {
        return Ok(None);
    };
    let node = Arc::clone(&running.node);
    let sidecars = executor.engine.sidecars();
    let sidecars = sidecars.ok_or_else(|| {
        AttemptError::job("this node runs jobs as plain processes, so it cannot run Docker engines")
    })?;
    let image = &node.options.images.get().engine;
    let source = ImageSource { executor, name: image, credentials: None };
    let image = running
        .pull(source, "engine", deadline, &format!("pulling image {image} of the job's Docker engine"))
        .await?;
    let source = ImageSource { name: &image, ..source };
    running.record_image(source, "engine").await?;
    let reuse = EngineReuse::new(executor, running);
    if let Some(line) =
        running.with_deadline(deadline, "fetching the kept layers", reuse.before_start(false)).await?
    {
        running.log.write_message(0, &format!("Docker engine: {line}")).await;
    }
    let workspace = mounts::workspace(&running.inputs.workspace, &running.directories);
    let socket = Mount::writable(running.directories.engine.clone(), ENGINE_DIRECTORY);
    // At its usual place, the engine's init would forward the port that the job's init forwards.
    let node_socket = Mount { to: NODE_DIRECTORY.to_owned(), ..mounts::toolkit(&running.directories) };
    let spec = SidecarSpec {
        attempt: running.task.attempt,
        fence: running.task.fence,
        part: ContainerRole::Engine,
        image: image.clone(),
        permit: running.directories.permit.clone(),
        // Mount the job's directories at the paths that the job uses, so that its bind mounts work in this
        // engine.
        mounts: workspace
            .into_iter()
            .chain([socket])
            .chain(mounts::for_reclaiming(&running.directories))
            .chain(running.inputs.has_toolkit.then_some(node_socket))
            .chain([running.directories.event_mount()])
            .chain((temp.to != TEMP_MOUNT).then_some(temp))
            .collect(),
        workdir: None,
        env: running.inputs.network.variables(),
        entrypoint: None,
        command: None,
        resources,
        pids: node.options.pids,
        slot: running.task.slot,
        extras,
        lease: container_lease(&running.task),
    };
    let start = || sidecars.start_engine(spec.clone());
    let started = running.retry_engine(|| source.with_repull(start));
    let id = running.with_deadline(deadline, "starting the job's Docker engine", started).await?;
    running.log.write_message(0, &format!("Docker engine: started {image}")).await;
    let copying = reuse.after_start(&id, &ContainerRole::Engine);
    if let Some(line) =
        running.with_deadline(deadline, "copying images into the job's Docker engine", copying).await?
    {
        running.log.write_message(0, &format!("Docker engine: {line}")).await;
    }
    Ok(Some(id))
}

/// Returns the images that the job's engine has pulled. Call before the engine is stopped.
pub(super) async fn pulled_images(executor: &ContainerExecutor, id: &ContainerId) -> Vec<String> {
    let Some(preparing) = executor.engine.preparing() else { return Vec::new() };
    let pulled = tokio::time::timeout(LIST_TIMEOUT, preparing.pulled_images(id)).await;
    pulled.ok().and_then(Result::ok).unwrap_or_default()
}

/// Logs the exit code of the job's Docker engine if it has exited. The steps only see failed connections.
pub(super) async fn log_early_exit(executor: &Arc<ContainerExecutor>, running: &mut RunningAttempt) {
    let Some(sidecars) = executor.engine.sidecars().filter(|_| running.inputs.containers.engine.is_some())
    else {
        return;
    };
    let id = sidecars.names(running.task.attempt, &ContainerRole::Engine, running.task.slot).id;
    if let Ok(ServiceHealth::Ended(exit)) = sidecars.service_health(&ContainerId(id)).await {
        let memory = if exit.oom_killed { " (out of memory)" } else { "" };
        running
            .log
            .write_message(0, &format!("the job's Docker engine ended with code {}{memory}", exit.code))
            .await;
    }
}
