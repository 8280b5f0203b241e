//! Prepares and starts the container of an attempt, or finds the one that ran before a restart of this node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use containers::{ContainerId, ContainerSpec, ListedContainer, ListedState, Mount};
use domain::{
    Capability, Influence, InfluenceCause, Material, MaterialKind, MountedVolumes, Phase, TrustLevel,
    VolumeScope,
};
use faults::Point;
use futures::FutureExt;
use futures::future::BoxFuture;
use job_protocol::wire::START_LINE;
use state_machine::MountVolumes;
use storage::traced::blocking;
use tokio::time::Instant;
use workflow::contexts::payload_text;

use super::images::ImageSource;
use super::machine::{ContainerMachine, permit_since_boot};
use super::{
    ContainerExecutor, actions, docker_server, job_engine, job_image, memory, mounts, services,
    snapshot_lookup, work_link,
};
use crate::attempt_state::{RunningAttempt, container_lease};
use crate::error::{AttemptError, EXECUTOR_RETRY_DELAY};
use crate::executor::PreparedMachine;
use crate::inputs::plan;
use crate::machine::{InitMessage, MachineState};
use crate::node::materials::JOB_CONTAINER;

/// A job whose directories, image and actions are ready.
pub(super) struct PreparedContainer<'m> {
    machine: &'m ContainerMachine,
    /// The image of a snapshot that replaces the job's own.
    snapshot: Option<String>,
    /// Give the container its published actions and Node.js.
    action_mounts: Vec<Mount>,
    /// Whether later jobs get the tools that this one installs.
    keeps_tools: bool,
    /// The deadline for the preparation, which includes starting the services.
    deadline: Instant,
    /// Keep the images from being evicted until the container uses them.
    _pins: Vec<Arc<str>>,
}

pub(super) async fn prepare<'m>(
    machine: &'m ContainerMachine,
    running: &mut RunningAttempt,
) -> Result<PreparedContainer<'m>, AttemptError> {
    let executor = &*machine.executor;
    prepare_directories(running).await?;
    running.stopwatch.lap(Phase::Preparation);
    faults::at(Point::Prepared).await;
    Box::pin(job_image::wait_for_runner_image(running)).await?;
    let wanted = running.inputs.image.clone();
    let credentials = running.inputs.containers.credentials.clone();
    let mut pins = vec![executor.pinned_images.pin(&wanted)];
    let source = ImageSource { executor, name: &wanted, credentials: credentials.as_ref() };
    let deadline = Instant::now() + running.time_limit();
    let image = running.pull(source, JOB_CONTAINER, deadline, &format!("pulling image {wanted}")).await?;
    let source = ImageSource { name: &image, ..source };
    pins.push(executor.pinned_images.pin(&image));
    running.inputs.image.clone_from(&image);
    if let Some(sidecars) = executor.engine.sidecars() {
        let identity =
            running.retry_engine(|| source.with_repull(|| sidecars.identify_image(&image))).await?;
        running.inputs.containers.extras.is_runner_image = identity.is_runner;
        if let Some(ids) = job_image::expected_owner(executor, running, &identity) {
            machine.expected_owner.get_or_init(|| ids);
        }
        let chosen = machine.folders.choose_place(executor, running, &identity);
        chosen.map_err(|error| AttemptError::cannot_prepare(&running.directories.root, error))?;
        job_image::withhold_new_tools(running, &identity).await?;
        job_image::describe(executor, running, &identity).await;
    }
    faults::at(Point::Pulled).await;
    running.stopwatch.lap(Phase::Image);
    let snapshot = Box::pin(snapshot_lookup::decide(machine, running)).await?;
    pins.extend(snapshot.as_ref().map(|image| executor.pinned_images.pin(image)));
    let looked_up_snapshot = running.log.driver().is_some_and(|driver| driver.setup.is_some());
    running.stopwatch.lap(if looked_up_snapshot { Phase::Snapshot } else { Phase::Image });
    let tools = actions::tool_cache_volume(running, source, snapshot.is_some()).await?;
    let keeps_tools = tools.as_ref().is_some_and(|volume| !volume.read_only);
    // Otherwise the node has work in the started container before the first step.
    if !keeps_tools && !machine.folders.are_in_container() {
        write_first_order(running).await?;
    }
    running.stopwatch.lap(Phase::Preparation);
    let extras = &mut running.inputs.containers.extras;
    let writable_cache = actions::tool_cache_for_read_only_root(extras);
    extras.volumes.extend(tools.into_iter().chain(writable_cache));
    record_volumes(running).await?;
    let fetched = actions::fetch(machine, running, source);
    let (action_mounts, lines) = running.with_deadline(deadline, "fetching actions", fetched).await?;
    running.stopwatch.lap(if action_mounts.is_empty() { Phase::Preparation } else { Phase::Actions });
    for line in lines {
        running.log.write_message(0, &line).await;
    }
    Ok(PreparedContainer { machine, snapshot, action_mounts, keeps_tools, deadline, _pins: pins })
}

impl PreparedMachine for PreparedContainer<'_> {
    fn start<'r>(
        self: Box<Self>,
        running: &'r mut RunningAttempt,
        waited: Duration,
    ) -> BoxFuture<'r, Result<(), AttemptError>>
    where
        Self: 'r,
    {
        async move {
            let started = self.start_container(running, self.deadline + waited).await;
            let id = started
                .map_err(|error| self.machine.memory_guard.finish().map_or(error, AttemptError::job))?;
            self.machine.container.get_or_init(|| id);
            // Not earlier: this start and that of a warm container could both create the slot's network.
            self.machine.executor.warm.expect_next(running.task.attempt.job, self.machine.template.get());
            if self.keeps_tools {
                running.unless_killed(actions::open_kept_tools(self.machine)).await?;
            }
            running.unless_killed(work_link::connect(self.machine)).await??;
            Ok(())
        }
        .boxed()
    }
}

impl PreparedContainer<'_> {
    async fn start_container(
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
        Box::pin(memory::share_limit(executor, running)).await?;
        self.machine.memory_guard.start(executor, running);
        services::start(executor, running, deadline).await?;
        docker_server::write_settings(executor, running).await?;
        let engine = job_engine::start(executor, running, deadline, mounts::temp(self.machine)).await?;
        running.stopwatch.lap(Phase::Services);
        let image = running.inputs.image.clone();
        let credentials = running.inputs.containers.credentials.clone();
        let source = ImageSource { executor, name: &image, credentials: credentials.as_ref() };
        running.record_image(source, JOB_CONTAINER).await?;
        let spec = self.container_spec(running, engine);
        if let Some(id) = Box::pin(claim_warm(self.machine, running, &spec)).await? {
            return Ok(id);
        }
        let start = || executor.engine.start(spec.clone());
        running.retry_engine(|| source.with_repull(start)).await
    }

    fn container_spec(&self, running: &RunningAttempt, engine: Option<ContainerId>) -> ContainerSpec {
        let RunningAttempt { node, task, inputs, directories, .. } = running;
        let mut mounts = vec![directories.permit_mount(), directories.event_mount()];
        let mounts_workspace = !self.machine.folders.are_in_container();
        if mounts_workspace {
            mounts.push(mounts::temp(self.machine));
            mounts.extend(mounts::github_workspace(&inputs.workspace, directories));
        }
        mounts.extend(inputs.containers.folders.iter().map(|folder| folder.mount(directories)));
        mounts.extend(inputs.visible_mirror().map(|repo| mounts::git_objects(node, repo)));
        mounts.extend(self.action_mounts.iter().cloned());
        mounts.extend(engine.is_some().then(|| mounts::docker_socket(directories)));
        // The toolkit's folder also has the list of forwarded ports.
        let has_forwards = inputs.containers.has_services() && inputs.containers.is_on_host;
        mounts.extend((inputs.has_toolkit || has_forwards).then(|| mounts::toolkit(directories)));
        ContainerSpec {
            attempt: task.attempt,
            fence: task.fence,
            node: node.options.node,
            image: self.snapshot.clone().unwrap_or_else(|| inputs.image.clone()),
            control_dir: directories.control.clone(),
            workspace: mounts_workspace.then(|| directories.workspace.clone()),
            mounts,
            env: inputs.env.clone(),
            resources: inputs.containers.resources,
            pids: node.options.pids,
            slot: task.slot,
            engine,
            extras: inputs.containers.extras.clone(),
            lease: container_lease(task),
        }
    }
}

pub(super) async fn adopt(
    machine: &ContainerMachine,
    running: &RunningAttempt,
) -> Result<Option<MachineState>, AttemptError> {
    match find_adopted_container(&machine.executor, running).await {
        Some(found) if found.state == ListedState::Created => {
            machine.executor.remove_containers(running.task.attempt, running.task.fence).await;
        }
        Some(found) => {
            // A warm container may have been claimed just before the restart. Any other init ignores the line.
            if !running.directories.init_has_started() {
                machine.send_line_or_warn(START_LINE);
            }
            machine.container.get_or_init(|| found.id);
            let is_paused = found.state == ListedState::Paused;
            machine.folders.recall_place(&running.directories);
            if !is_paused {
                running.task.kill.run_until_cancelled(work_link::reconnect(machine)).await;
            }
            return Ok(Some(if is_paused { MachineState::Paused } else { MachineState::Running }));
        }
        None => {}
    }
    // The container may have started just before its removal. Its first step must not run twice in one attempt.
    if running.directories.init_has_started() {
        machine.folders.recall_place(&running.directories);
        Err(AttemptError::ContainerGone)
    } else {
        Ok(None)
    }
}

/// Records the volumes in which earlier jobs may have left files, and in which later ones may find this job's.
async fn record_volumes(
    RunningAttempt { node, task, inputs, .. }: &RunningAttempt,
) -> Result<(), AttemptError> {
    let containers = &inputs.containers;
    let of_services = containers.services.iter().flat_map(|service| &service.extras.volumes);
    let mut names = BTreeSet::new();
    for volume in containers.extras.volumes.iter().chain(of_services) {
        let Some((_, name)) = &volume.name else { continue };
        names.insert(name.clone());
        let recorded = node.record(task.attempt, Material::named(MaterialKind::Volume, &volume.path)).await;
        recorded.map_err(AttemptError::node)?;
    }
    let is_recorded = !names.is_empty() && node.replica.view().release().has(Capability::Influences);
    let Some(set) = containers.volume_set.filter(|_| is_recorded) else { return Ok(()) };
    let attempt = task.attempt;
    let fence = task.fence;
    let volumes = Arc::new(MountedVolumes { set, names: Vec::from_iter(names) });
    let mount = MountVolumes { attempt, fence, node: node.options.node, volumes };
    let mut recorded = node.storage.propose_and_apply(mount.into()).await;
    let is_protected = inputs.event.verified.as_ref().is_some_and(|verified| verified.is_protected);
    if recorded.is_ok() && is_protected && set.scope == VolumeScope::Branches {
        // An administrator has chosen to trust branches with these volumes, so only statements mention them.
        let influence = Influence { cause: InfluenceCause::SharedVolume, level: TrustLevel::ProtectedRef };
        recorded = node.storage.add_influences(attempt, fence, vec![influence]).await;
    }
    recorded.map_err(AttemptError::node)
}

/// Gives the attempt a warm container, if one is waiting.
async fn claim_warm(
    machine: &ContainerMachine,
    running: &mut RunningAttempt,
    spec: &ContainerSpec,
) -> Result<Option<ContainerId>, AttemptError> {
    // Sidecars know the job's container by its name or share its network. A waiting container would answer for its
    // names on the slot's network. Nodes of earlier releases would not find a warm container after a restart.
    // Warm containers wait in the open network.
    let options = &spec.extras.options;
    if running.may_have_sidecars()
        || options.hostname.is_some()
        || !options.aliases.is_empty()
        || running.network.is_restricted()
        || running.inputs.is_builder
        || running.inputs.is_rebuild
        || !running.node.replica.view().release().has(Capability::SetupReuse)
        || running.inputs.repo.as_ref().is_some_and(|(_, repo)| {
            !running.node.replica.view().has_default(repo, domain::NewDefault::WarmContainers)
        })
        || !spec.lease.holds()
    {
        return Ok(None);
    }
    let warm = &machine.executor.warm;
    let Some(template) = warm.template(spec, &running.directories).await else { return Ok(None) };
    let template = machine.template.get_or_init(|| template);
    let claimed = warm.claim(template, spec, &running.directories).await;
    // A new container would have done, so no failure of a warm one is the job's fault.
    let claimed = claimed.map_err(AttemptError::node)?;
    // A renewal may have gone to the file that was just replaced.
    running.permits.set_paused_total(running.permits.paused_total()).await;
    let Some((id, first_process)) = claimed else { return Ok(None) };
    if !machine.send_line_or_warn(START_LINE) {
        return Err(AttemptError::node("cannot reach the init of a warm container"));
    }
    if let Some(process) = first_process {
        machine.first_process.get_or_init(|| process);
    }
    Ok(Some(id))
}

/// Finds the container of an adopted attempt. Retries until the engine answers: until then a container
/// may be running, so the attempt must not be reported as ended. Meanwhile the init obeys a cancel or
/// kill.
async fn find_adopted_container(
    executor: &ContainerExecutor,
    running: &RunningAttempt,
) -> Option<ListedContainer> {
    let attempt = running.task.attempt;
    let fence = running.task.fence;
    let mut cancelled = false;
    let mut killed = false;
    loop {
        match executor.find_job_container(attempt, fence).await {
            Ok(found) => return found,
            Err(error) => {
                tracing::warn!(%attempt, %error, "cannot look for the container of an adopted attempt yet; retrying")
            }
        }
        tokio::select! {
            biased;
            () = running.task.kill.cancelled(), if !killed => {
                killed = true;
                running.send_to_init(InitMessage::Kill);
            }
            () = running.task.cancel.cancelled(), if !cancelled => {
                cancelled = true;
                running.send_to_init(InitMessage::Cancel);
            }
            () = tokio::time::sleep(EXECUTOR_RETRY_DELAY) => {}
        }
    }
}

async fn prepare_directories(running: &mut RunningAttempt) -> Result<(), AttemptError> {
    let attempt = running.task.attempt;
    let fence = running.task.fence;
    let directories = running.directories.clone();
    let plan = plan::init_plan(
        &running.inputs.spec,
        running.inputs.workspace.path.clone(),
        running.node.options.grace,
    )
    .encode();
    let permit = permit_since_boot(running.permits.current());
    let is_builder = running.inputs.is_builder;
    let network = running.inputs.network.clone();
    let event = Arc::clone(&running.inputs.event);
    let folders = running.inputs.containers.service_folders();
    let objects = running.inputs.visible_mirror().map(|repo| running.node.mirrors.dir(repo).join("objects"));
    let prepared = blocking(move || {
        if let Some(objects) = objects {
            std::fs::create_dir_all(objects)?;
        }
        let payload = payload_text(&event);
        let payload = if payload.is_empty() { "{}" } else { &payload };
        directories.prepare(attempt, fence, &plan, permit, payload)?;
        network.write_files(&directories.temp, &directories.root)?;
        folders.iter().try_for_each(|folder| folder.create(&directories))?;
        if is_builder { directories.create_trace() } else { Ok(()) }
    })
    .await;
    prepared.map_err(|error| AttemptError::cannot_prepare(&running.directories.root, error))
}

/// Writes the first order before the container starts, so that its first step need not wait for the node.
async fn write_first_order(running: &mut RunningAttempt) -> Result<(), AttemptError> {
    // After a slow start, the step waits until the token is renewed.
    if running
        .inputs
        .forge_tokens
        .as_ref()
        .is_some_and(|tokens| tokens.is_expiring() || tokens.texts().nth(1).is_some())
    {
        return Ok(());
    }
    let Some((number, order)) = running.log.take_next_order() else { return Ok(()) };
    running.network.begin_order(&order);
    let directories = running.directories.clone();
    blocking(move || directories.write_order(number, &order))
        .await
        .map_err(|error| AttemptError::cannot_prepare(&running.directories.root, error))
}
