//! Starts the container of an attempt, or finds the one that ran before a restart of this node.

use std::sync::Arc;

use containers::{ContainerId, ContainerSpec, ListedContainer, ListedState};
use domain::Outcome;
use faults::Point;
use storage::traced::blocking;
use tokio::time::Instant;
use workflow::contexts::payload_text;

use super::attempt::{RunningAttempt, StartError, cancelled, container_lease, killed};
use super::{actions, engine, pausing, services};
use crate::inputs::plan;
use crate::node::images::ImageSource;
use crate::node::services::EXECUTOR_RETRY_DELAY;
use crate::node::toolkit;

/// Starts the job's container, or adopts the one from before a restart. Returns its id and whether it is
/// paused.
pub(super) async fn start_container(running: &mut RunningAttempt) -> Result<(ContainerId, bool), StartError> {
    if running.task.adopted {
        match find_adopted_container(running).await {
            Some(found) if found.state == ListedState::Created => {
                running.node.remove_containers(running.task.attempt, running.task.fence).await;
                // The container may have started just before its removal. Its first step must not run twice in one
                // attempt.
                if running.directories.init_has_started() {
                    return Err(StartError::ContainerGone);
                }
            }
            Some(found) => return Ok((found.id, found.state == ListedState::Paused)),
            None if running.directories.init_has_started() => return Err(StartError::ContainerGone),
            None => {}
        }
    }
    // If the first step cannot be computed, no container is needed.
    let end = running.log.driver().and_then(|driver| driver.end.as_ref());
    if let Some(end) = end.filter(|end| end.outcome == Outcome::Failed) {
        return Err(StartError::Ended(end.outcome, end.reason.clone()));
    }
    let devices = running.node.devices(running.task.attempt.job, &running.inputs.event);
    running.inputs.containers.extras.devices =
        devices.map_err(|error| StartError::Ended(error.outcome(), error.to_string()))?;
    prepare_directories(running).await.map_err(|why| StartError::Ended(Outcome::Lost, why))?;
    faults::at(Point::Prepared).await;
    let (node, image) = (Arc::clone(&running.node), running.inputs.image.clone());
    let credentials = running.inputs.containers.credentials.clone();
    let _pinned = node.pinned_images.pin(&image);
    let source = ImageSource { executor: &*node.executor, name: &image, credentials: credentials.as_ref() };
    let mut deadline = Instant::now() + running.time_limit();
    running
        .with_deadline(deadline, &format!("pulling image {image}"), running.retry_executor(|| source.pull()))
        .await?;
    faults::at(Point::Pulled).await;
    let tools = actions::tool_cache_volume(running, source).await?;
    running.inputs.containers.extras.volumes.extend(tools);
    let (published, lines) =
        running.with_deadline(deadline, "fetching actions", actions::fetch(running, source)).await?;
    running.action_mounts = published;
    for line in running.inputs.restriction_notices.clone().into_iter().chain(lines) {
        running.log.write_message(0, &line).await;
    }
    let paused = Instant::now();
    let (kill, cancel) = (running.task.kill.clone(), running.task.cancel.clone());
    tokio::select! {
        () = pausing::wait_while_paused(running, ) => {}
        () = kill.cancelled() => return Err(killed()),
        () = cancel.cancelled() => return Err(cancelled()),
    }
    deadline += paused.elapsed();
    let accepted = running.unless_ended(running.task.start.confirm()).await?;
    accepted.map_err(|why| StartError::Ended(Outcome::Lost, why))?;
    faults::at(Point::Accepted).await;
    running.start_requested = true;
    if running.may_have_sidecars() {
        // Remove containers left from before a restart. No step has used them yet.
        node.remove_sidecars(running.task.attempt, running.task.fence).await;
    }
    services::start(running, deadline).await?;
    let engine = engine::start(running, deadline).await?;
    let spec = container_spec(running, engine);
    let start = || node.executor.start(spec.clone());
    Ok((running.retry_executor(|| source.with_repull(start)).await?, false))
}

/// Finds the container of an adopted attempt. Retries until the executor answers: until then a container
/// may be running, so the attempt must not be reported as ended. Meanwhile the init obeys a cancel or
/// kill.
async fn find_adopted_container(running: &RunningAttempt) -> Option<ListedContainer> {
    let (attempt, fence) = (running.task.attempt, running.task.fence);
    let (mut cancelled, mut killed) = (false, false);
    loop {
        match running.node.find_job_container(attempt, fence).await {
            Ok(found) => return found,
            Err(error) => {
                tracing::warn!(%attempt, %error, "cannot look for the container of an adopted attempt yet; retrying")
            }
        }
        tokio::select! {
            biased;
            () = running.task.kill.cancelled(), if !killed => {
                killed = true;
                running.send_to_init("kill");
            }
            () = running.task.cancel.cancelled(), if !cancelled => {
                cancelled = true;
                running.send_to_init("cancel");
            }
            () = tokio::time::sleep(EXECUTOR_RETRY_DELAY) => {}
        }
    }
}

async fn prepare_directories(running: &mut RunningAttempt) -> Result<(), String> {
    let (attempt, fence, directories) =
        (running.task.attempt, running.task.fence, running.directories.clone());
    let plan = plan::init_plan(
        &running.inputs.spec,
        running.inputs.workspace.path.clone(),
        running.node.options.grace,
    )
    .encode();
    let (permit, first) = (running.permits.current(), running.log.take_next_order());
    let (event, folders) = (Arc::clone(&running.inputs.event), running.inputs.containers.service_folders());
    let objects = running.inputs.visible_mirror().map(|repo| running.node.mirrors.dir(repo).join("objects"));
    let prepared = blocking(move || {
        if let Some(objects) = objects {
            std::fs::create_dir_all(objects)?;
        }
        let payload = payload_text(&event);
        let payload = if payload.is_empty() { "{}" } else { &payload };
        directories.prepare(attempt, fence, &plan, permit, payload)?;
        folders.iter().try_for_each(|folder| folder.create(&directories))?;
        // Write the first order before the container starts, so that its first step need not wait for the
        // node.
        first.map_or(Ok(()), |(number, order)| directories.write_order(number, &order))
    })
    .await;
    prepared.map_err(|error| format!("cannot prepare {}: {error}", running.directories.root.display()))
}

fn container_spec(running: &RunningAttempt, engine: Option<ContainerId>) -> ContainerSpec {
    let mut mounts = vec![running.directories.permit_mount()];
    mounts.extend(running.directories.shared_mounts());
    mounts.extend(running.inputs.workspace.mounts.iter().cloned());
    mounts.extend(running.inputs.containers.folders.iter().map(|folder| folder.mount(&running.directories)));
    mounts.extend(running.git_objects_mount());
    mounts.extend(running.action_mounts.iter().cloned());
    mounts.extend(running.engine_socket());
    mounts.extend(running.inputs.has_toolkit.then(|| toolkit::mount(&running.directories)));
    ContainerSpec {
        attempt: running.task.attempt,
        fence: running.task.fence,
        node: running.node.options.node,
        image: running.inputs.image.clone(),
        control_dir: running.directories.control.clone(),
        workspace: running.directories.workspace.clone(),
        mounts,
        env: running.inputs.env.clone(),
        resources: running.inputs.containers.resources,
        pids: running.node.options.pids,
        slot: running.task.slot,
        engine,
        extras: running.inputs.containers.extras.clone(),
        lease: container_lease(&running.task),
    }
}
