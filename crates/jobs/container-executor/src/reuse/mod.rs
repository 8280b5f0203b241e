//! What a job takes from earlier jobs (docs/reference/reuse.md). The rest of this crate calls only the functions here.
//!
//! A shortcut is one file that implements [`driver::Shortcut`]. It is named in [`prepare_container`] if it goes into the
//! job's container, or in [`EngineReuse`] if it goes into the job's Docker engine.

pub(crate) mod action_images;
pub mod compilers;
mod driver;
mod engine;
pub mod layers;
pub(crate) mod pulled_images;
pub(crate) mod setup;
pub(crate) mod tools;

use std::sync::Arc;

use attempt::attempt_state::RunningAttempt;
use attempt::error::AttemptError;
use attempt::steps::outcome::Conclusion;
use containers::ContainerId;
use domain::{JobSpec, Outcome, Phase};
use traced::blocking;

use crate::images::ImageSource;
use crate::machine::ContainerMachine;
use compilers::Compilers;
pub(crate) use engine::{EngineReuse, EngineWork};
use setup::Snapshot;
use tools::Tools;

/// What the shortcuts have changed about a job's container.
#[derive(Default)]
pub(crate) struct ContainerReuse {
    /// Replaces the job's own image.
    pub(crate) image: Option<String>,
    /// Keeps that image from being evicted until the container uses it.
    pin: Option<Arc<str>>,
    /// Whether later jobs get the tools that this one installs.
    keeps_tools: bool,
}

/// Call once the job's `image` is on the node.
pub(crate) async fn prepare_container(
    machine: &ContainerMachine,
    running: &mut RunningAttempt,
    image: ImageSource<'_>,
) -> Result<ContainerReuse, AttemptError> {
    let mut reuse = ContainerReuse::default();
    if running.inputs.is_builder {
        Box::pin(setup::prepare_build(machine, running)).await?;
        running.stopwatch.lap(Phase::Image);
        return Ok(reuse);
    }

    let job = running.shortcuts.clone();
    let mut lines = Vec::new();
    if let Some(mut snapshot) = Snapshot::new(machine, running, &mut reuse) {
        lines.extend(Box::pin(driver::take(&mut snapshot, &job)).await?);
        running.stopwatch.lap(Phase::Snapshot);
    }
    if let Some(mut tools) = Tools::new(running, image, &mut reuse) {
        lines.extend(driver::take(&mut tools, &job).await?);
    }
    if let Some(mut compilers) = Compilers::new(running) {
        lines.extend(driver::take(&mut compilers, &job).await?);
    }

    for line in lines {
        running.log.write_message(0, &line).await;
    }
    Ok(reuse)
}

impl ContainerReuse {
    /// Call once the job's container has started.
    pub(crate) async fn connect(
        &self,
        machine: &ContainerMachine,
        running: &RunningAttempt,
        id: &ContainerId,
    ) {
        if running.inputs.is_builder {
            // The engine unmounts the container when it ends, and only some engines name the layer later.
            let name = id.0.clone();
            if let Ok(Some(layer)) = blocking(move || safe_fs::whole_upper_layer(&name)).await {
                machine.upper_layer.get_or_init(|| layer);
            }
        }
        if self.keeps_tools {
            tools::open_volume(machine).await;
        }
    }
}

/// Returns whether [`conclude`] asks the engine for the container's changes. The engine must then have seen its start and
/// its end.
pub(crate) fn builds_snapshot(running: &RunningAttempt) -> bool {
    running.inputs.is_builder
}

/// Returns the job whose set-up this attempt repeats for a snapshot. None for any other attempt.
pub(crate) fn whole_job(running: &RunningAttempt) -> Option<JobSpec> {
    let state = running.node.replica.view();
    let own = running.task.attempt.job;
    let origin = state.purpose(own.run).snapshot_origin().or(builds_snapshot(running).then_some(own))?;
    state.job_spec(origin).ok().flatten()
}

/// Stores the snapshot of an attempt that builds one. Call after the container has ended.
pub(crate) async fn conclude(
    machine: &ContainerMachine,
    running: &mut RunningAttempt,
    conclusion: Conclusion,
) -> Conclusion {
    match machine.container.get() {
        Some(id) if running.inputs.is_builder && conclusion.outcome == Outcome::Succeeded => {
            setup::build::store(machine, running, id).await
        }
        _ => conclusion,
    }
}
