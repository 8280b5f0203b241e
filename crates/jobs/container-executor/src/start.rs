//! Starts the containers of a prepared job: its services, its Docker engine, and then its own container.
//!
//! The job's own container may be a *warm* one, which the node has started in advance (docs/adr/0041). A *template*
//! describes a container without what differs between attempts, and a job can claim a warm container that has its
//! template. All containers of an attempt other than the job's own are called *sidecars*.

use std::sync::Arc;
use std::time::Duration;

use containers::sidecar::Volume;
use containers::{ContainerId, ContainerSpec, Mount};
use domain::Phase;
use futures::FutureExt;
use futures::future::BoxFuture;
use job_protocol::wire::START_LINE;
use tokio::time::Instant;

use super::images::ImageSource;
use super::machine::ContainerMachine;
use super::memory::MemoryVerdict;
use super::reuse::{self, ContainerReuse};
use super::{docker_server, job_engine, memory, mounts, services, work_link};
use crate::requests::EngineRequests;
use attempt::attempt_state::{RunningAttempt, container_lease};
use attempt::error::AttemptError;
use attempt::executor::PreparedMachine;
use attempt::node::materials::JOB_CONTAINER;

/// A job whose directories, image and actions are ready. [`super::prepare`] creates it.
pub(super) struct PreparedContainer<'m> {
    pub(super) machine: &'m ContainerMachine,
    pub(super) reuse: ContainerReuse,
    /// The mounts with the job's published actions and Node.js.
    pub(super) action_mounts: Vec<Mount>,
    /// The deadline for the preparation, which includes starting the services.
    pub(super) deadline: Instant,
    /// Keeps the job's images from being evicted until the container uses them.
    pub(super) _pins: Vec<Arc<str>>,
}

impl PreparedMachine for PreparedContainer<'_> {
    fn start<'r>(
        self: Box<Self>,
        running: &'r mut RunningAttempt,
        paused_for: Duration,
    ) -> BoxFuture<'r, Result<(), AttemptError>>
    where
        Self: 'r,
    {
        async move {
            let machine = self.machine;
            // The time for which the run was paused after the preparation does not count.
            let deadline = self.deadline + paused_for;
            let id = match self.start_containers(running, deadline).await {
                Ok(id) => id,
                // The memory guard stops containers that use spare memory when the node needs it back. If the guard has
                // stopped this job's containers, report the guard's reason instead of the error that followed.
                Err(error) => {
                    return Err(machine.memory_guard.finish().map_or(error, MemoryVerdict::into_error));
                }
            };
            let id = machine.container.get_or_init(|| id);

            // Ask for warm containers for the next jobs only now. Otherwise a warm container and this one could both try
            // to create the slot's network.
            machine.executor.warm.expect_next(running.task.attempt.job, machine.template.get());

            running.unless_killed(self.reuse.connect(machine, running, id)).await?;
            // If the workspace is inside the container, get access to it for the node.
            running.unless_killed(work_link::connect(machine)).await??;
            Ok(())
        }
        .boxed()
    }
}

impl PreparedContainer<'_> {
    /// Returns the id of the job's own container.
    async fn start_containers(
        &self,
        running: &mut RunningAttempt,
        deadline: Instant,
    ) -> Result<ContainerId, AttemptError> {
        let executor = &self.machine.executor;
        if running.may_have_sidecars() {
            // Remove containers left from before a restart. No step has used them yet.
            executor.remove_sidecars(running.task.attempt, running.task.fence).await;
        }
        running.stopwatch.lap(Phase::Preparation);

        // Put all containers of the attempt under one memory limit.
        Box::pin(memory::share_limit(executor, running)).await?;
        self.machine.memory_guard.start(executor, running);

        services::start(executor, running, deadline).await?;
        docker_server::write_settings(executor, running).await?;
        let own_engine = job_engine::start(executor, running, deadline, mounts::temp(self.machine)).await?;
        running.stopwatch.lap(Phase::Services);

        let image_name = running.inputs.image.clone();
        let credentials = running.inputs.containers.credentials.clone();
        let image = ImageSource { executor, name: &image_name, credentials: credentials.as_ref() };
        running.record_image(image, JOB_CONTAINER).await?;

        let spec = self.container_spec(running, own_engine);
        if let Some(id) = Box::pin(claim_warm(self.machine, running, &spec)).await? {
            return Ok(id);
        }
        let start_new = || executor.engine.start(spec.clone());
        let id = running.retry_engine(|| image.with_repull(start_new)).await?;

        if let Some(engine) = executor.engine.preparing().filter(|_| !reuse::builds_snapshot(running))
            && let Some(process) = running.unless_killed(engine.first_process(&id)).await?
        {
            self.machine.first_process.get_or_init(|| process);
        }
        Ok(id)
    }

    /// `own_engine` is the container of the job's own Docker engine, if it has one.
    fn container_spec(&self, running: &RunningAttempt, own_engine: Option<ContainerId>) -> ContainerSpec {
        let RunningAttempt { node, task, inputs, directories, .. } = running;

        let mut mounts = vec![directories.permit_mount(), directories.event_mount()];
        if !self.machine.folders.are_in_container() {
            mounts.push(mounts::temp(self.machine));
            mounts.extend(mounts::workspace(&inputs.workspace, directories));
        }
        mounts.extend(inputs.containers.folders.iter().map(|folder| mounts::folder(folder, directories)));
        mounts.extend(self.action_mounts.iter().cloned());
        mounts.extend(own_engine.is_some().then(|| mounts::docker_socket(directories)));

        // The toolkit folder belongs to the cache and artifact services. It also holds the list of forwarded ports.
        let has_forwards = inputs.containers.has_services() && inputs.containers.is_on_host;
        mounts.extend((inputs.has_toolkit || has_forwards).then(|| mounts::toolkit(directories)));

        ContainerSpec {
            attempt: task.attempt,
            fence: task.fence,
            node: node.options.node,
            image: self.reuse.image.clone().unwrap_or_else(|| inputs.image.clone()),
            control_dir: directories.control.clone(),
            mounts,
            env: inputs.env.clone(),
            resources: inputs.containers.resources,
            pids: node.options.pids,
            slot: task.slot,
            engine: own_engine,
            extras: inputs.containers.extras.clone(),
            lease: container_lease(task),
        }
    }
}

/// Gives the attempt a warm container, if one that matches `spec` is waiting.
async fn claim_warm(
    machine: &ContainerMachine,
    running: &mut RunningAttempt,
    spec: &ContainerSpec,
) -> Result<Option<ContainerId>, AttemptError> {
    if !may_use_warm(running, spec) {
        return Ok(None);
    }

    let warm = &machine.executor.warm;
    let Some(template) = warm.template(spec, &running.directories).await else { return Ok(None) };
    let template = machine.template.get_or_init(|| template);
    // The job could have used a new container instead, so a warm container's failure is never the job's fault.
    let claimed = warm.claim(template, spec, &running.directories).await.map_err(AttemptError::node)?;

    // The permit is the file that says until when the job may run. Claiming a container replaces that file, so a
    // renewal in the meantime may have gone to the old one.
    running.permits.rewrite().await;

    let Some((id, first_process)) = claimed else { return Ok(None) };
    // Tell the container's init, which has been waiting, that it has a job now.
    if !machine.send_line_or_warn(START_LINE) {
        return Err(AttemptError::node("cannot reach the init of a warm container"));
    }
    // A handle for the container's first process, whose end shows that all processes in the container have ended.
    if let Some(process) = first_process {
        machine.first_process.get_or_init(|| process);
    }
    Ok(Some(id))
}

fn may_use_warm(running: &RunningAttempt, spec: &ContainerSpec) -> bool {
    let RunningAttempt { inputs, network, .. } = running;

    // Sidecars find the job's container by its name, or share its network.
    if running.may_have_sidecars() {
        return false;
    }
    // While it waits, a warm container would already answer to these names on the slot's network.
    let options = &spec.extras.options;
    if options.hostname.is_some() || !options.aliases.is_empty() {
        return false;
    }
    // Warm containers wait in the unrestricted network.
    if network.is_restricted() {
        return false;
    }
    // A container for the next job would keep this attempt's own volumes from being removed.
    let own_volumes = Volume::prefix_within(spec.attempt);
    if spec
        .extras
        .volumes
        .iter()
        .flat_map(|volume| &volume.name)
        .any(|(_, name)| name.starts_with(&own_volumes))
    {
        return false;
    }
    // These attempts build a snapshot of a job's set-up, or repeat a job to compare its artifacts.
    if reuse::builds_snapshot(running) || inputs.is_rebuild {
        return false;
    }

    spec.lease.holds()
}
