//! The messages to the runner supervisor and to a runner.

use attempt::work::Survivor;
use domain::{AttemptId, DeliveryId, Fence};
use state_machine::AttemptReport;

#[derive(Debug)]
pub(super) enum SupervisorMessage {
    Start(AttemptId, Fence),
    Cancel(AttemptId, Fence),
    Expand(DeliveryId, Fence),
    /// Removes an ended attempt's leftover containers and files.
    Clean(Survivor),
    /// Lists what an earlier supervisor left behind: unreported results with their slots, and attempts that
    /// still exist in the executor.
    Recovered {
        ends: Vec<(Option<u16>, AttemptReport)>,
        survivors: Vec<Survivor>,
    },
    Expanded(DeliveryId),
    /// Nothing of the attempt runs any more, but it is not cleaned up yet.
    Stopped(AttemptId),
    /// The attempt is cleaned up, and only waits for its output to be replicated.
    Cleaned(AttemptId),
    /// The lease was renewed or has expired.
    Lease,
}

#[derive(Debug)]
pub(super) enum RunnerMessage {
    /// Asks the attempt to stop within its grace period.
    Cancel,
    /// Pauses (true) or resumes (false) the attempt.
    Pause(bool),
    /// The runner's task has finished, so the runner can stop.
    Done,
}
