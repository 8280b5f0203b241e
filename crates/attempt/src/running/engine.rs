//! Gives a job a Docker engine of its own, if its repository may have that. The engine ends with the job.

use std::sync::Arc;

use containers::beside::Standing;
use containers::{BesideSpec, ContainerId, Mount, Part};
use domain::Outcome;
use tokio::time::Instant;

use super::attempt::{Life, NoStart, lease_of};
use crate::disk::directories::{AROUND, ENGINE_SOCKET};
use crate::inputs::containers::OwnEngine;
use crate::node::images::ImageSource;

/// The directory of the socket in the engine's container.
const DIRECTORY: &str = "/troupe/engine";

/// Starts the job's own engine and waits until it answers, at most until the deadline. None if the job gets none.
pub(super) async fn start(running: &mut Life, deadline: Instant) -> Result<Option<ContainerId>, NoStart> {
    let Some(OwnEngine { extras, resources }) = running.given.containers.engine.clone() else {
        return Ok(None);
    };
    let parts = Arc::clone(&running.parts);
    let failed = |why: &str| NoStart::Ended(Outcome::Failed, why.to_owned());
    let beside = parts.executor.beside();
    let beside = beside
        .ok_or_else(|| failed("this node runs jobs as plain processes, so it cannot run Docker engines"))?;
    let image = &parts.options.engine_image;
    let source = ImageSource { executor: &*parts.executor, name: image, credentials: None };
    let had = running.patiently(|| source.pull());
    running.until(deadline, &format!("pulling image {image} of the job's Docker engine"), had).await?;
    let workspace = running.given.workspace.all_mounts(&running.directories);
    let socket = Mount::writable(running.directories.engine.clone(), DIRECTORY);
    let around = Mount::writable(running.directories.around_workspace.clone(), AROUND);
    let spec = BesideSpec {
        attempt: running.task.attempt,
        fence: running.task.fence,
        part: Part::Engine,
        image: image.clone(),
        permit: running.directories.permit.clone(),
        // The engine mounts directories of the job at the paths that the job knows.
        mounts: workspace.into_iter().chain([socket, around]).chain(running.directories.given()).collect(),
        workdir: None,
        env: Vec::new(),
        entrypoint: None,
        command: None,
        resources,
        pids: parts.options.pids,
        slot: running.task.slot,
        extras,
        lease: lease_of(&running.task),
    };
    let socket = format!("{DIRECTORY}/{ENGINE_SOCKET}");
    let start = || beside.start_engine(spec.clone(), &socket);
    let started = running.patiently(|| source.pull_again_for(start));
    let id = running.until(deadline, "starting the job's Docker engine", started).await?;
    running.tap.say(0, &format!("Docker engine: started {image}")).await;
    Ok(Some(id))
}

/// Adds to the log why the job's own engine is gone, if it is: the steps have only seen failed connections.
pub(super) async fn log_early_exit(running: &mut Life) {
    let parts = Arc::clone(&running.parts);
    let Some(beside) = parts.executor.beside().filter(|_| running.given.containers.engine.is_some()) else {
        return;
    };
    let id = beside.called(running.task.attempt, &Part::Engine, running.task.slot).id;
    if let Ok(Standing::Ended(exit)) = beside.standing(&ContainerId(id)).await {
        let memory = if exit.oom_killed { " (out of memory)" } else { "" };
        running.tap.say(0, &format!("the job's Docker engine ended with code {}{memory}", exit.code)).await;
    }
}
