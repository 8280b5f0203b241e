//! Starts the machine of an attempt, or adopts the one that ran before a restart of this node.
//!
//! The *machine* is where the job's steps run: a container, or a machine that a driver has created. To *adopt* it is
//! to take it over while it still runs.
//!
//! A start has three phases: prepare the machine, wait until the job may start, and start it. No step runs until
//! [`super::gate`] has recorded the start, so the cluster can still give the job to another node until then.

use std::time::Duration;

use domain::{JobState, Mark, MarkCause, Outcome, StepResult};
use tokio::time::Instant;
use traced::blocking;

use super::pausing;
use crate::attempt_state::RunningAttempt;
use crate::error::AttemptError;
use crate::executor::MachineLifecycle;
use crate::machine::MachineState;
use crate::published::provider::ActionNeeds;
use crate::work::Task;

/// Returns whether the machine is running or paused. Only an adopted machine can be paused.
pub(super) async fn start_machine(
    running: &mut RunningAttempt,
    machine: &dyn MachineLifecycle,
) -> Result<MachineState, AttemptError> {
    if running.task.adopted
        && let Some(state) = machine.adopt(running).await?
    {
        // Attribute the job's connections to the step that is still running.
        running.network.begin_step(last_started_step(running));
        return Ok(state);
    }

    // A disk that was restored can show a job as merely prepared, although its steps have run.
    if running.task.adopted && has_started(running) {
        return Err(AttemptError::ContainerGone);
    }

    check_first_step(running)?;
    let provider = running.action_provider();
    let needed_actions = ActionNeeds::from_steps(&running.inputs.spec.steps);
    // The actions were checked against the workflow policies when the run was created. Check again, because a policy
    // may be newer than the run, or than the run that it reruns.
    provider.check_policies(&needed_actions)?;
    let devices = running.node.devices(running.task.attempt.job, &running.inputs.event)?;
    running.inputs.containers.extras.devices = devices;

    write_fence(running).await?;
    // The first `?` is for an attempt that has ended meanwhile, and the second for a failed fetch.
    running.unless_ended(fetch_trial(running)).await??;
    // Fetch the workflow's own commit, if one of the actions comes from there.
    running.unless_ended(Box::pin(provider.fetch_own(&needed_actions))).await??;
    let prepared = machine.prepare(running).await?;
    for notice in running.inputs.restriction_notices.clone() {
        running.log.write_message(0, &notice).await;
    }

    let paused_for = wait_until_resumed(running).await?;
    // The network guard records where the job connects, and enforces its allow-lists.
    let guard_result = running.unless_ended(running.network.wait_for_guard()).await?;
    running.network.begin(guard_result, &mut running.log).await?;

    if running.inputs.mark_rules.has_acting_service {
        mark_for_service(running).await?;
    }

    running.start_requested = true;
    prepared.start(running, paused_for).await?;
    Ok(MachineState::Running)
}

async fn mark_for_service(running: &RunningAttempt) -> Result<(), AttemptError> {
    let mark = Mark { step: 0, step_name: String::new(), cause: MarkCause::Service, at: clock::now() };
    running.unless_ended(running.task.start.mark(mark)).await?.map_err(AttemptError::node)?;

    let written = running.permits.write_now().await;
    written.map_err(|error| AttemptError::cannot_prepare(&running.directories.root, error))
}

fn has_started(running: &RunningAttempt) -> bool {
    let state = running.node.replica.view();
    state.jobs().get(&running.task.attempt.job).is_some_and(|job| job.state == JobState::Running)
}

/// Returns the index of the last step that has started, or 0 if none has.
fn last_started_step(running: &RunningAttempt) -> u16 {
    let Some(step_driver) = running.log.driver() else { return 0 };
    let has_begun = |step: &StepResult| step.started_at.0 > 0;
    step_driver.progress.steps.iter().rposition(has_begun).unwrap_or(0) as u16
}

/// Fails if the first step cannot be evaluated. Such a job needs no machine.
fn check_first_step(running: &RunningAttempt) -> Result<(), AttemptError> {
    // The first step's expressions were evaluated already, and no step has run. So only they can have failed the job.
    match running.log.driver().and_then(|step_driver| step_driver.end.as_ref()) {
        Some(end) if end.outcome == Outcome::Failed => Err(AttemptError::job(end.reason.clone())),
        _ => Ok(()),
    }
}

/// Writes the attempt's id and fence into its directory, so that a restarted node finds the attempt. The fence is the
/// index of the log entry that placed it.
async fn write_fence(running: &RunningAttempt) -> Result<(), AttemptError> {
    let directories = running.directories.clone();
    let Task { attempt, fence, .. } = running.task;
    let written = blocking(move || directories.write_fence(attempt, fence)).await;
    written.map_err(|error| AttemptError::cannot_prepare(&running.directories.root, error))
}

/// Puts a trial's commit into this node's mirror of the repository, where checkouts find it like any other commit. A
/// *trial* builds somebody's local changes. For any other run, this does nothing.
async fn fetch_trial(running: &RunningAttempt) -> Result<(), AttemptError> {
    let RunningAttempt { node, inputs, .. } = running;
    let Some((repo_id, repo)) = &inputs.repo else { return Ok(()) };
    if !inputs.event.is_trial() {
        return Ok(());
    }

    let url = node.mirrors.clone_url(repo).map_err(AttemptError::job)?;
    let source = git::Source { repo: *repo_id, url, git_ref: String::new(), commit: String::new() };
    let state = node.replica.view();
    let fetched = node.mirrors.ensure_trial(state.trial_pack(&inputs.event), &inputs.event, source).await;
    fetched.map_err(AttemptError::job)
}

/// Waits while the run is paused, and returns how long that took. The wait counts towards no phase of the attempt.
async fn wait_until_resumed(running: &mut RunningAttempt) -> Result<Duration, AttemptError> {
    let began = Instant::now();
    let kill = running.task.kill.clone();
    let cancel = running.task.cancel.clone();
    tokio::select! {
        () = pausing::wait_while_paused(running) => {}
        () = kill.cancelled() => return Err(AttemptError::Killed),
        () = cancel.cancelled() => return Err(AttemptError::Cancelled),
    }

    let paused_for = began.elapsed();
    running.stopwatch.skip();
    Ok(paused_for)
}
