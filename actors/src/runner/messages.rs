//! The messages to the runner supervisor and to a runner.

use attempt::work::Survivor;
use domain::{AttemptId, AttemptReport, DeliveryId, Fence};

#[derive(Debug)]
pub(super) enum SupervisorMessage {
    Start(AttemptId, Fence),
    Cancel(AttemptId, Fence),
    Expand(DeliveryId, Fence),
    /// Remove what is left of an attempt.
    Clean(Survivor),
    /// What was left from before this actor started: unreported results, each with its slot, and attempts.
    Recovered {
        ends: Vec<(Option<u16>, AttemptReport)>,
        survivors: Vec<Survivor>,
    },
    Expanded(DeliveryId),
    /// The attempt is cleaned up, and only waits for the copies of its output.
    FreeSlot(AttemptId),
    /// The lease was renewed or has expired.
    Lease,
}

#[derive(Debug)]
pub(super) enum RunnerMessage {
    /// Ask the attempt to end, with its grace period.
    Cancel,
    /// Pause the attempt (true) or resume it (false).
    Pause(bool),
    /// The duty is done.
    Done,
}
