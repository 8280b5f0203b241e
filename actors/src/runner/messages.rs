//! The messages to the runner supervisor and to a runner.

use attempt::work::Survivor;
use domain::{AttemptId, DeliveryId, Fence};
use state_machine::AttemptReport;

#[derive(Debug)]
pub(super) enum SupervisorMessage {
    Start(AttemptId, Fence),
    Cancel(AttemptId, Fence),
    /// Turns a delivery into runs.
    Expand(DeliveryId, Fence),
    /// Removes an ended attempt's leftover containers and files.
    Clean(Survivor),
    /// The search for what an earlier supervisor left behind has ended.
    Recovered(Leftovers),
    /// The work that `Expand` has started is over.
    Expanded(DeliveryId),
    /// Nothing of the attempt runs any more, but it is not cleaned up yet.
    Stopped(AttemptId),
    /// The attempt is cleaned up, and only waits for its output to be replicated.
    Cleaned(AttemptId),
    /// The lease was renewed or has expired.
    LeaseChanged,
}

/// What an earlier runner supervisor, or an earlier process, has left behind.
#[derive(Debug)]
pub(super) struct Leftovers {
    pub(super) results: Vec<StoredResult>,
    /// The attempts that still have a container or a directory on this node.
    pub(super) survivors: Vec<Survivor>,
}

/// A result that is on disk, and may not be reported yet.
#[derive(Debug)]
pub(super) struct StoredResult {
    pub(super) report: AttemptReport,
    /// The slot that the remains of its attempt still occupy.
    pub(super) slot: Option<u16>,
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
