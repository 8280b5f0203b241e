//! Gives a job a Docker engine of its own, if its repository may have that. The engine ends with the job.

use std::sync::Arc;

use domain::{Container, Outcome, Resources};
use tokio::time::Instant;

use super::Parts;
use super::begin::NoStart;
use super::images::ImageSource;
use super::life::{Life, lease_of};
use crate::contexts::environment::WORKSPACE;
use containers::beside::{Standing, Volume};
use containers::{BesideSpec, ContainerId, Extras, Mount, Part};

/// Where steps expect the socket of an engine.
const SOCKET: &str = "/var/run/docker.sock";
/// The directory of the socket in the engine's container, and the name of the socket there.
const DIRECTORY: &str = "/troupe/engine";
const FILE: &str = "docker.sock";
/// The directory for temporary files, which the job and its engine share.
const TEMP: &str = "/troupe/temp";
/// The workspace's parent, at a path that does not depend on the repository.
const AROUND: &str = "/troupe/around";
/// Where an engine keeps its images and containers. It cannot keep them in the file system of a container.
const DATA: &str = "/var/lib/docker";

/// The environment variable that tells the job's programs where the engine is.
pub(super) fn variable() -> (String, String) {
    ("DOCKER_HOST".to_owned(), format!("unix://{SOCKET}"))
}

/// The container of the engine.
#[derive(Debug, Clone)]
pub(super) struct OwnEngine {
    extras: Extras,
    resources: Resources,
}

impl OwnEngine {
    /// The job's container shares the engine's network, so the engine gets the names that the job's container would
    /// have there.
    pub(super) fn of(job: &mut Extras, resources: Resources) -> Self {
        let mut extras = Extras { cpu_weight_millis: job.cpu_weight_millis, ..Extras::default() };
        extras.options.hostname = job.options.hostname.take();
        extras.options.aliases = std::mem::take(&mut job.options.aliases);
        extras.volumes.push(Volume { name: None, path: DATA.to_owned(), read_only: false });
        Self { extras, resources }
    }
}

/// Removes the volume with which workflows mount the Docker socket of GitHub's runner. The socket of the job's own
/// engine is at the same path.
pub(super) fn without_socket(container: &mut Container) {
    let same = format!("{SOCKET}:{SOCKET}");
    container.volumes.retain(|volume| *volume != same);
}

impl Life {
    /// Lets a container use the job's own engine, if it has one.
    pub(super) fn engine_socket(&self) -> Option<Mount> {
        let socket = || Mount::writable(self.directories.engine.join(FILE), SOCKET);
        self.given.containers.engine.is_some().then(socket)
    }

    /// Starts the job's own engine and waits until it answers, at most until the deadline. None if the job gets none.
    pub(super) async fn begin_engine(&mut self, deadline: Instant) -> Result<Option<ContainerId>, NoStart> {
        let Some(OwnEngine { extras, resources }) = self.given.containers.engine.clone() else {
            return Ok(None);
        };
        let parts = Arc::clone(&self.parts);
        let failed = |why: &str| NoStart::Ended(Outcome::Failed, why.to_owned());
        let beside = parts.executor.beside();
        let beside = beside.ok_or_else(|| {
            failed("this node runs jobs as plain processes, so it cannot run Docker engines")
        })?;
        let image = &parts.options.engine_image;
        let source = ImageSource { executor: &*parts.executor, name: image, credentials: None };
        let had = self.patiently(|| source.pull());
        self.until(deadline, &format!("pulling image {image} of the job's Docker engine"), had).await?;
        let workspace = self.given.workspace.all_mounts(&self.directories);
        let socket = Mount::writable(self.directories.engine.clone(), DIRECTORY);
        let around = Mount::writable(self.directories.around_workspace.clone(), AROUND);
        let spec = BesideSpec {
            attempt: self.task.attempt,
            fence: self.task.fence,
            part: Part::Engine,
            image: image.clone(),
            permit: self.directories.permit.clone(),
            // The engine mounts directories of the job at the paths that the job knows.
            mounts: workspace.into_iter().chain([socket, around]).chain(self.directories.given()).collect(),
            workdir: None,
            env: Vec::new(),
            entrypoint: None,
            command: None,
            resources,
            pids: parts.options.pids,
            slot: self.task.slot,
            extras,
            lease: lease_of(&self.task),
        };
        let socket = format!("{DIRECTORY}/{FILE}");
        let start = || beside.start_engine(spec.clone(), &socket);
        let started = self.patiently(|| source.pull_again_for(start));
        let id = self.until(deadline, "starting the job's Docker engine", started).await?;
        self.tap.say(0, &format!("Docker engine: started {image}")).await;
        Ok(Some(id))
    }

    /// Adds to the log why the job's own engine is gone, if it is: the steps have only seen failed connections.
    pub(super) async fn explain_engine(&mut self) {
        let parts = Arc::clone(&self.parts);
        let Some(beside) = parts.executor.beside().filter(|_| self.given.containers.engine.is_some()) else {
            return;
        };
        let id = beside.called(self.task.attempt, &Part::Engine, self.task.slot).id;
        if let Ok(Standing::Ended(exit)) = beside.standing(&ContainerId(id)).await {
            let memory = if exit.oom_killed { " (out of memory)" } else { "" };
            self.tap.say(0, &format!("the job's Docker engine ended with code {}{memory}", exit.code)).await;
        }
    }
}

impl Parts {
    /// Takes ownership of the files that the containers of a job's engine wrote, so that this process can delete
    /// them. Call this before the engine is removed.
    pub(super) async fn give_back(&self, engine: &ContainerId) {
        let Some(beside) = self.executor.beside() else { return };
        if let Err(error) = beside.give_back(engine, &[WORKSPACE, AROUND, TEMP]).await {
            tracing::warn!(id = engine.0, %error, "cannot take back the files of a job's Docker engine");
        }
    }
}
