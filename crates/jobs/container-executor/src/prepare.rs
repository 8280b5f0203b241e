//! Prepares what a job's container needs: its directories, its image, its volumes and its actions.
//!
//! Nothing of the job runs here. Each `stopwatch.lap` adds the time since the last lap to a phase of the attempt.
//!
//! - The *init* is the first process in the container. It carries out the node's *orders*, such as running a step.
//! - The *permit* is a file that tells the init until when the job may run without contact to its node.
//! - The *runner image* is the image that the cluster builds for jobs that name none.
//! - A *pin* keeps an image from being evicted for as long as it is held.

use std::collections::BTreeSet;
use std::sync::Arc;

use domain::{
    Influence, InfluenceCause, Material, MaterialKind, MountedVolumes, Phase, TrustLevel, VolumeScope,
};
use faults::Point;
use state_machine::MountVolumes;
use tokio::time::Instant;
use traced::blocking;
use workflow::contexts::payload_text;

use super::images::ImageSource;
use super::machine::{ContainerMachine, permit_since_boot};
use super::start::PreparedContainer;
use super::{actions, job_image, mounts, reuse};
use crate::requests::EngineRequests;
use attempt::attempt_state::RunningAttempt;
use attempt::error::AttemptError;
use attempt::inputs::plan;
use attempt::node::materials::JOB_CONTAINER;

pub(super) async fn prepare<'m>(
    machine: &'m ContainerMachine,
    running: &mut RunningAttempt,
) -> Result<PreparedContainer<'m>, AttemptError> {
    let executor = &*machine.executor;
    prepare_directories(running).await?;
    running.stopwatch.lap(Phase::Preparation);
    faults::at(Point::Prepared).await;

    Box::pin(job_image::wait_for_runner_image(running)).await?;
    let requested_name = running.inputs.image.clone();
    let credentials = running.inputs.containers.credentials.clone();
    let mut pins = vec![executor.pinned_images.pin(&requested_name)];
    let requested = ImageSource { executor, name: &requested_name, credentials: credentials.as_ref() };

    let deadline = Instant::now() + running.time_limit();
    let activity = format!("pulling image {requested_name}");
    // The name that was pulled differs from the requested one for a runner image, and for a tag that somebody has pulled
    // by hand. It also differs for a rebuild, which repeats an earlier job with exactly the earlier job's image.
    let pulled_name = running.pull(requested, JOB_CONTAINER, deadline, &activity).await?;
    let image = ImageSource { name: &pulled_name, ..requested };
    pins.push(executor.pinned_images.pin(&pulled_name));
    running.inputs.image.clone_from(&pulled_name);

    adapt_to_image(machine, running, image).await?;
    faults::at(Point::Pulled).await;
    running.stopwatch.lap(Phase::Image);

    let reuse = Box::pin(reuse::prepare_container(machine, running, image)).await?;
    running.stopwatch.lap(Phase::Preparation);

    let extras = &mut running.inputs.containers.extras;
    let temporary_tool_volume = actions::tool_cache_for_read_only_root(extras);
    extras.volumes.extend(temporary_tool_volume);
    record_volumes(running).await?;

    let fetch = actions::fetch(machine, running, image);
    let (action_mounts, log_lines) = running.with_deadline(deadline, "fetching actions", fetch).await?;
    running.stopwatch.lap(if action_mounts.is_empty() { Phase::Preparation } else { Phase::Actions });
    for line in log_lines {
        running.log.write_message(0, &line).await;
    }

    Ok(PreparedContainer { machine, reuse, action_mounts, deadline, _pins: pins })
}

/// Creates the attempt's directories, with the files that the init reads at its start.
async fn prepare_directories(running: &mut RunningAttempt) -> Result<(), AttemptError> {
    let RunningAttempt { node, task, inputs, .. } = &*running;
    let attempt = task.attempt;
    let fence = task.fence;
    let directories = running.directories.clone();
    let plan = plan::init_plan(&inputs.spec, inputs.workspace.path.clone(), node.options.grace).encode();
    let permit = permit_since_boot(running.permits.current());
    let network = inputs.network.clone();
    let event = Arc::clone(&inputs.event);
    let service_folders = inputs.containers.service_folders();

    let create_files = move || {
        let payload = payload_text(&event);
        let event_json = if payload.is_empty() { "{}" } else { &payload };
        directories.prepare(attempt, fence, &plan, permit, event_json)?;
        network.write_files(&directories.temp, &directories.root)?;

        for folder in &service_folders {
            mounts::create_folder(folder, &directories)?;
        }
        Ok(())
    };
    blocking(create_files)
        .await
        .map_err(|error| AttemptError::cannot_prepare(&running.directories.root, error))
}

/// Decides what depends on the image: who owns the job's files, and where its workspace is. Then describes
/// the machine in the log.
async fn adapt_to_image(
    machine: &ContainerMachine,
    running: &mut RunningAttempt,
    image: ImageSource<'_>,
) -> Result<(), AttemptError> {
    let executor = &*machine.executor;
    // A node that runs jobs as plain processes has no images.
    let Some(engine) = executor.engine.sidecars() else { return Ok(()) };
    let identity = running.retry_engine(|| image.with_repull(|| engine.identify_image(image.name))).await?;

    running.inputs.containers.extras.is_runner_image = identity.is_runner;
    if let Some(owner) = job_image::expected_owner(executor, running, &identity) {
        machine.expected_owner.get_or_init(|| owner);
    }
    let chosen = machine.folders.choose_place(executor, running, &identity);
    chosen.map_err(|error| AttemptError::cannot_prepare(&running.directories.root, error))?;

    job_image::describe(executor, running, &identity).await;
    job_image::check_home(executor, running, &identity).await;
    Ok(())
}

/// Records the named volumes of the job and its services. They outlive the job, so jobs can influence each other
/// through them.
async fn record_volumes(running: &RunningAttempt) -> Result<(), AttemptError> {
    let RunningAttempt { node, task, inputs, .. } = running;
    let attempt = task.attempt;
    let fence = task.fence;
    let containers = &inputs.containers;

    let service_volumes = containers.services.iter().flat_map(|service| &service.extras.volumes);
    let mut names = BTreeSet::new();
    for volume in containers.extras.volumes.iter().chain(service_volumes) {
        let Some((_, name)) = &volume.name else { continue };
        if name.starts_with(&::containers::sidecar::Volume::prefix_within(attempt)) {
            continue;
        }
        names.insert(name.clone());
        // A material is something that the attempt has used. Its provenance statements list them.
        let material = Material::named(MaterialKind::Volume, &volume.path);
        node.record(attempt, material).await.map_err(AttemptError::node)?;
    }

    if names.is_empty() {
        return Ok(());
    }
    let Some(set) = containers.volume_set else { return Ok(()) };
    let volumes = Arc::new(MountedVolumes { set, names: Vec::from_iter(names) });
    let command = MountVolumes { attempt, fence, node: node.options.node, volumes };
    node.storage.propose_and_apply(command.into()).await.map_err(AttemptError::node)?;

    let is_protected_ref = inputs.event.verified.as_ref().is_some_and(|verified| verified.is_protected);
    if is_protected_ref && set.scope == VolumeScope::Branches {
        // Jobs of unprotected branches can write to these volumes, which would normally lower this job's trust level.
        // But an administrator has chosen to share them, so the influence is recorded at the job's own level. It then
        // only appears in the job's provenance statements.
        let influence = Influence { cause: InfluenceCause::SharedVolume, level: TrustLevel::ProtectedRef };
        node.storage.add_influences(attempt, fence, vec![influence]).await.map_err(AttemptError::node)?;
    }
    Ok(())
}
