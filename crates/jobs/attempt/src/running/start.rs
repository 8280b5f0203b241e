//! Starts the machine of an attempt, or finds the one that ran before a restart of this node.

use domain::Outcome;
use faults::Point;
use storage::traced::blocking;
use tokio::time::Instant;

use super::pausing;
use crate::attempt_state::RunningAttempt;
use crate::error::AttemptError;
use crate::executor::MachineLifecycle;
use crate::machine::MachineState;
use crate::published::provider::ActionNeeds;
use crate::work::Task;

pub(super) async fn start_machine(
    running: &mut RunningAttempt,
    machine: &dyn MachineLifecycle,
) -> Result<MachineState, AttemptError> {
    if running.task.adopted
        && let Some(state) = machine.adopt(running).await?
    {
        let started = |step: &domain::StepResult| step.started_at.0 > 0;
        let step = running.log.driver().and_then(|driver| driver.progress.steps.iter().rposition(started));
        running.network.begin_step(step.unwrap_or_default() as u16);
        return Ok(state);
    }
    // If the first step cannot be computed, no machine is needed.
    let end = running.log.driver().and_then(|driver| driver.end.as_ref());
    if let Some(end) = end.filter(|end| end.outcome == Outcome::Failed) {
        return Err(AttemptError::job(end.reason.clone()));
    }
    let actions = running.action_provider();
    let needed = ActionNeeds::from_steps(&running.inputs.spec.steps);
    // The run may be a rerun, or older than a policy.
    actions.check_policies(&needed)?;
    running.inputs.containers.extras.devices =
        running.node.devices(running.task.attempt.job, &running.inputs.event)?;
    write_fence(running).await?;
    running.unless_ended(fetch_trial(running)).await??;
    running.unless_ended(Box::pin(actions.fetch_own(&needed))).await??;
    let prepared = machine.prepare(running).await?;
    for line in running.inputs.restriction_notices.clone() {
        running.log.write_message(0, &line).await;
    }
    let prepared_at = Instant::now();
    let kill = running.task.kill.clone();
    let cancel = running.task.cancel.clone();
    tokio::select! {
        () = pausing::wait_while_paused(running) => {}
        () = kill.cancelled() => return Err(AttemptError::Killed),
        () = cancel.cancelled() => return Err(AttemptError::Cancelled),
    }
    let waited = prepared_at.elapsed();
    running.stopwatch.skip();
    let guarded = running.unless_ended(running.network.wait_for_guard()).await?;
    running.network.begin(guarded, &mut running.log).await?;
    running.unless_ended(running.task.start.confirm()).await??;
    faults::at(Point::Accepted).await;
    running.start_requested = true;
    prepared.start(running, waited).await?;
    Ok(MachineState::Running)
}

async fn write_fence(running: &RunningAttempt) -> Result<(), AttemptError> {
    let directories = running.directories.clone();
    let Task { attempt, fence, .. } = running.task;
    let written = blocking(move || directories.write_fence(attempt, fence)).await;
    written.map_err(|error| AttemptError::cannot_prepare(&running.directories.root, error))
}

/// Puts the commit of a trial into this node's mirror, where checkouts find it like any other.
async fn fetch_trial(running: &RunningAttempt) -> Result<(), AttemptError> {
    let node = &running.node;
    let inputs = &running.inputs;
    let Some((id, repo)) = inputs.repo.as_ref().filter(|_| inputs.event.is_trial()) else { return Ok(()) };
    let source = git::Source {
        repo: *id,
        url: node.mirrors.clone_url(repo).map_err(AttemptError::job)?,
        git_ref: String::new(),
        commit: String::new(),
    };
    node.mirrors
        .ensure_trial(node.replica.view().trial_pack(&inputs.event), &inputs.event, source)
        .await
        .map_err(AttemptError::job)
}
