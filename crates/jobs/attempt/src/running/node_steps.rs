//! Runs the steps that the node executes itself, outside the job's container.
//!
//! Such a step starts when the spool shows that the init has reached its order. The job can forge spool
//! frames, so only one step runs at a time, each order runs once, and no step outlives its order.

use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use tokio::task::JoinSet;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::Instrument;

use crate::builtin::error::StepError;
use crate::steps::replay::NodeStepOutput;

/// The result of a step that the node ran.
pub(super) type NodeStepResult = Result<NodeStepOutput, StepError>;

/// The steps of one attempt that the node runs.
#[derive(Default)]
pub struct NodeSteps {
    /// The order number of the last step started.
    last: Option<u32>,
    tasks: JoinSet<(u32, NodeStepResult)>,
    /// Tracks workspace writes that cannot be aborted, and cleanup after a step.
    writes: TaskTracker,
    /// Whether the last step was aborted while it ran.
    was_aborted: bool,
}

impl NodeSteps {
    /// Returns whether `step` may start: all earlier steps and their cleanup have finished, and its number is
    /// higher than theirs.
    pub fn is_ready_for(&self, step: u32) -> bool {
        self.tasks.is_empty() && self.writes.is_empty() && self.last.is_none_or(|last| step > last)
    }

    /// Returns the running step's order number.
    pub fn running_step(&self) -> Option<u32> {
        self.last.filter(|_| !self.tasks.is_empty())
    }

    /// Starts a step. Call only if [`NodeSteps::is_ready_for`] is true. The work holds the token while it writes
    /// into the workspace.
    pub fn start<F>(&mut self, step: u32, work: impl FnOnce(TaskTrackerToken) -> F)
    where
        F: Future<Output = NodeStepResult> + Send + 'static,
    {
        self.last = Some(step);
        self.was_aborted = false;
        let work = AssertUnwindSafe(work(self.writes.token())).catch_unwind();
        let task = async move { (step, work.await.unwrap_or(Err(StepError::Panicked))) };
        self.tasks.spawn(task.in_current_span());
    }

    /// Adds work that must end before the next step starts.
    pub(super) fn spawn_cleanup(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.writes.spawn(work.in_current_span());
    }

    /// Marks a step as done because it ran before a restart.
    pub(super) fn skip(&mut self, step: u32) {
        self.last = Some(step);
    }

    /// Waits for the next result. None if no step is running. An aborted step has no result, because the init
    /// ended its order itself.
    pub async fn next(&mut self) -> Option<(u32, NodeStepResult)> {
        loop {
            if let Ok(done) = self.tasks.join_next().await? {
                return Some(done);
            }
        }
    }

    /// Aborts the running step without waiting for it.
    pub fn abort(&mut self) {
        self.was_aborted |= !self.tasks.is_empty();
        self.tasks.abort_all();
    }

    /// Returns whether an aborted step is still at work, as a container is during its grace period.
    pub(super) fn is_stopping(&self) -> bool {
        self.was_aborted && !(self.tasks.is_empty() && self.writes.is_empty())
    }

    /// Aborts the running step and waits for its writes and cleanup to finish.
    pub async fn shutdown(&mut self) {
        self.tasks.shutdown().await;
        self.writes.close();
        self.writes.wait().await;
    }
}
