//! Takes over the container of an attempt that was running when this node restarted.

use containers::{ListedContainer, ListedState};
use job_protocol::wire::START_LINE;

use super::machine::ContainerMachine;
use super::{ContainerExecutor, work_link};
use attempt::attempt_state::RunningAttempt;
use attempt::error::{AttemptError, EXECUTOR_RETRY_DELAY};
use attempt::machine::{InitMessage, MachineState};

/// Returns the state of the container. Returns None if nothing of the job has run, so that it can be prepared anew.
pub(super) async fn adopt(
    machine: &ContainerMachine,
    running: &RunningAttempt,
) -> Result<Option<MachineState>, AttemptError> {
    if let Some(container) = find_container(&machine.executor, running).await {
        let has_started = container.state != ListedState::Created;
        if has_started {
            return Ok(Some(take_over(machine, running, container).await));
        }
        machine.executor.remove_containers(running.task.attempt, running.task.fence).await;
    }

    // The container may have started just before its removal. Its first step must not run twice in one attempt.
    if running.directories.init_has_started() {
        machine.folders.recall_place(&running.directories);
        return Err(AttemptError::ContainerGone);
    }
    Ok(None)
}

async fn take_over(
    machine: &ContainerMachine,
    running: &RunningAttempt,
    container: ListedContainer,
) -> MachineState {
    // A warm container that was claimed just before the restart still waits for this line. Any other init ignores it.
    if !running.directories.init_has_started() {
        machine.send_line_or_warn(START_LINE);
    }
    machine.container.get_or_init(|| container.id);
    machine.folders.recall_place(&running.directories);

    // A paused init cannot answer, so the node reconnects when it resumes the job.
    if container.state == ListedState::Paused {
        return MachineState::Paused;
    }
    running.task.kill.run_until_cancelled(work_link::reconnect(machine)).await;
    MachineState::Running
}

/// Retries until the engine answers. Until then the container may be running, so the attempt must not be reported as
/// ended. A cancel or a kill that arrives meanwhile goes straight to the init.
async fn find_container(executor: &ContainerExecutor, running: &RunningAttempt) -> Option<ListedContainer> {
    let attempt = running.task.attempt;
    let fence = running.task.fence;
    let mut has_sent_cancel = false;
    let mut has_sent_kill = false;

    loop {
        match executor.find_job_container(attempt, fence).await {
            Ok(found) => return found,
            Err(error) => {
                tracing::warn!(%attempt, %error, "cannot look for the container of an adopted attempt yet; retrying")
            }
        }

        tokio::select! {
            biased;
            () = running.task.kill.cancelled(), if !has_sent_kill => {
                has_sent_kill = true;
                running.send_to_init(InitMessage::Kill);
            }
            () = running.task.cancel.cancelled(), if !has_sent_cancel => {
                has_sent_cancel = true;
                running.send_to_init(InitMessage::Cancel);
            }
            () = tokio::time::sleep(EXECUTOR_RETRY_DELAY) => {}
        }
    }
}
