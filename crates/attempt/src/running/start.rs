//! Starts the container of an attempt, or finds the one that ran before a restart of this node.

use std::sync::Arc;

use containers::{ContainerId, ContainerSpec, Found, FoundState};
use domain::Outcome;
use expansion::traced::blocking;
use faults::Point;
use tokio::time::Instant;
use workflow::contexts::payload_text;

use super::attempt::{Life, NoStart, cancelled, killed, lease_of};
use super::{actions, engine, pausing, services};
use crate::inputs::plan;
use crate::node::images::ImageSource;
use crate::node::services::RETRY;
use crate::node::toolkit;

/// Returns the container, started now or before a restart, and whether it is paused.
pub(super) async fn start_container(running: &mut Life) -> Result<(ContainerId, bool), NoStart> {
    if running.task.adopted {
        match find_adopted_container(running).await {
            Some(found) if found.state == FoundState::Created => {
                running.parts.end_container(running.task.attempt, running.task.fence).await;
                // It has started in the last moment. Its first step must not run twice in one attempt.
                if running.directories.begun() {
                    return Err(NoStart::Gone);
                }
            }
            Some(found) => return Ok((found.id, found.state == FoundState::Paused)),
            None if running.directories.begun() => return Err(NoStart::Gone),
            None => {}
        }
    }
    // If the first step cannot be computed, no container is needed.
    let end = running.tap.lead().and_then(|lead| lead.end.as_ref());
    if let Some(end) = end.filter(|end| end.outcome == Outcome::Failed) {
        return Err(NoStart::Ended(end.outcome, end.reason.clone()));
    }
    let devices = running.parts.devices(running.task.attempt.job, &running.given.event);
    running.given.containers.extras.devices =
        devices.map_err(|error| NoStart::Ended(error.outcome(), error.to_string()))?;
    prepare_directories(running).await.map_err(|why| NoStart::Ended(Outcome::Lost, why))?;
    faults::at(Point::Prepared).await;
    let (parts, image) = (Arc::clone(&running.parts), running.given.image.clone());
    let credentials = running.given.containers.credentials.clone();
    let _pinned = parts.pinned.pin(&image);
    let source = ImageSource { executor: &*parts.executor, name: &image, credentials: credentials.as_ref() };
    let mut deadline = Instant::now() + running.limit();
    running.until(deadline, &format!("pulling image {image}"), running.patiently(|| source.pull())).await?;
    faults::at(Point::Pulled).await;
    let tools = actions::tool_cache(running, source).await?;
    running.given.containers.extras.volumes.extend(tools);
    let (published, lines) =
        running.until(deadline, "fetching actions", actions::fetch(running, source)).await?;
    running.published = published;
    for line in running.given.withheld.clone().into_iter().chain(lines) {
        running.tap.say(0, &line).await;
    }
    let paused = Instant::now();
    let (kill, cancel) = (running.task.kill.clone(), running.task.cancel.clone());
    tokio::select! {
        () = pausing::wait_while_paused(running, ) => {}
        () = kill.cancelled() => return Err(killed()),
        () = cancel.cancelled() => return Err(cancelled()),
    }
    deadline += paused.elapsed();
    let accepted = running.unless_ended(running.task.start.permitted()).await?;
    accepted.map_err(|why| NoStart::Ended(Outcome::Lost, why))?;
    faults::at(Point::Accepted).await;
    running.exposed = true;
    if running.has_other_containers() {
        // Left by an earlier process. No step has used them.
        parts.end_beside(running.task.attempt, running.task.fence).await;
    }
    services::start(running, deadline).await?;
    let engine = engine::start(running, deadline).await?;
    let spec = container_spec(running, engine);
    let start = || parts.executor.start(spec.clone());
    Ok((running.patiently(|| source.pull_again_for(start)).await?, false))
}

/// Finds the container of an adopted attempt. Retries until the executor answers: until then a container
/// may be running, so the attempt must not be reported as ended. Meanwhile the init obeys a cancel or
/// kill.
async fn find_adopted_container(running: &Life) -> Option<Found> {
    let (attempt, fence) = (running.task.attempt, running.task.fence);
    let (mut cancelled, mut killed) = (false, false);
    loop {
        match running.parts.container(attempt, fence).await {
            Ok(found) => return found,
            Err(error) => {
                tracing::warn!(%attempt, %error, "cannot look for the container of an adopted attempt yet; retrying")
            }
        }
        tokio::select! {
            biased;
            () = running.task.kill.cancelled(), if !killed => {
                killed = true;
                running.tell("kill");
            }
            () = running.task.cancel.cancelled(), if !cancelled => {
                cancelled = true;
                running.tell("cancel");
            }
            () = tokio::time::sleep(RETRY) => {}
        }
    }
}

async fn prepare_directories(running: &mut Life) -> Result<(), String> {
    let (attempt, fence, directories) =
        (running.task.attempt, running.task.fence, running.directories.clone());
    let plan =
        plan::of(&running.given.spec, running.given.workspace.path.clone(), running.parts.options.grace)
            .encode();
    let (permit, first) = (running.permits.now(), running.tap.give());
    let (event, folders) = (Arc::clone(&running.given.event), running.given.containers.folders_of_services());
    let objects = running.given.checked_out().map(|repo| running.parts.mirrors.dir(repo).join("objects"));
    let prepared = blocking(move || {
        if let Some(objects) = objects {
            std::fs::create_dir_all(objects)?;
        }
        let payload = payload_text(&event);
        let payload = if payload.is_empty() { "{}" } else { &payload };
        directories.prepare(attempt, fence, &plan, permit, payload)?;
        folders.iter().try_for_each(|folder| folder.make(&directories))?;
        // Write the first order before the container starts, so that its first step need not wait for the
        // node.
        first.map_or(Ok(()), |(number, order)| directories.order(number, &order))
    })
    .await;
    prepared.map_err(|error| format!("cannot prepare {}: {error}", running.directories.root.display()))
}

fn container_spec(running: &Life, engine: Option<ContainerId>) -> ContainerSpec {
    let mut mounts = vec![running.directories.given_permit()];
    mounts.extend(running.directories.given());
    mounts.extend(running.given.workspace.mounts.iter().cloned());
    mounts.extend(running.given.containers.folders.iter().map(|folder| folder.mount(&running.directories)));
    mounts.extend(running.objects());
    mounts.extend(running.published.iter().cloned());
    mounts.extend(running.engine_socket());
    mounts.extend(running.given.has_toolkit.then(|| toolkit::mount(&running.directories)));
    ContainerSpec {
        attempt: running.task.attempt,
        fence: running.task.fence,
        node: running.parts.options.node,
        image: running.given.image.clone(),
        control_dir: running.directories.control.clone(),
        workspace: running.directories.workspace.clone(),
        mounts,
        env: running.given.env.clone(),
        resources: running.given.containers.resources,
        pids: running.parts.options.pids,
        slot: running.task.slot,
        engine,
        extras: running.given.containers.extras.clone(),
        lease: lease_of(&running.task),
    }
}
