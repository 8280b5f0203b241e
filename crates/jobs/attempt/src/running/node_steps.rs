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
pub(super) struct NodeSteps {
    /// The order number of the last step started.
    last: Option<u32>,
    tasks: JoinSet<(u32, NodeStepResult)>,
    /// Tracks workspace writes that cannot be aborted, and cleanup after a step.
    writes: TaskTracker,
}

impl NodeSteps {
    /// Returns whether `step` may start: all earlier steps and their cleanup have finished, and its number is
    /// higher than theirs.
    pub(super) fn is_ready_for(&self, step: u32) -> bool {
        self.tasks.is_empty() && self.writes.is_empty() && self.last.is_none_or(|last| step > last)
    }

    /// Returns the running step's order number.
    pub(super) fn running_step(&self) -> Option<u32> {
        self.last.filter(|_| !self.tasks.is_empty())
    }

    /// Starts a step. Call only if [`NodeSteps::is_ready_for`] is true. The work holds the token while it writes
    /// into the workspace.
    pub(super) fn start<F>(&mut self, step: u32, work: impl FnOnce(TaskTrackerToken) -> F)
    where
        F: Future<Output = NodeStepResult> + Send + 'static,
    {
        self.last = Some(step);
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
    pub(super) async fn next(&mut self) -> Option<(u32, NodeStepResult)> {
        loop {
            if let Ok(done) = self.tasks.join_next().await? {
                return Some(done);
            }
        }
    }

    /// Aborts the running step without waiting for it.
    pub(super) fn abort(&mut self) {
        self.tasks.abort_all();
    }

    /// Aborts the running step and waits for its writes and cleanup to finish.
    pub(super) async fn shutdown(&mut self) {
        self.tasks.shutdown().await;
        self.writes.close();
        self.writes.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::results::BuiltinOutput;
    use tokio::sync::oneshot;

    fn did() -> NodeStepOutput {
        NodeStepOutput::Native(BuiltinOutput::default())
    }

    #[tokio::test]
    async fn one_step_at_a_time_each_once_in_order() {
        let mut hosts = NodeSteps::default();
        let (go, wait) = oneshot::channel::<()>();
        assert!(hosts.is_ready_for(1));
        hosts.start(1, |_| async { wait.await.map(|()| did()).map_err(|_| StepError::NotForNode) });
        assert_eq!(hosts.running_step(), Some(1));
        assert!(!hosts.is_ready_for(2), "one is under way");
        drop(go);
        let (step, done) = hosts.next().await.unwrap_or_else(|| (0, Ok(did())));
        assert!(step == 1 && done.is_err(), "{step} {done:?}");
        assert_eq!(hosts.running_step(), None);
        // A forged or repeated order.
        assert!(!hosts.is_ready_for(0) && !hosts.is_ready_for(1) && hosts.is_ready_for(2));
        assert!(hosts.next().await.is_none());
    }

    #[tokio::test]
    async fn an_aborted_step_has_no_answer_and_the_next_waits_for_what_it_writes() {
        let mut hosts = NodeSteps::default();
        let (keep, kept) = oneshot::channel();
        hosts.start(0, |token| async {
            drop(keep.send(token));
            std::future::pending().await
        });
        let token = kept.await.ok();
        assert!(token.is_some());
        hosts.abort();
        assert!(hosts.next().await.is_none());
        assert!(!hosts.is_ready_for(1), "it still writes");
        drop(token);
        assert!(hosts.is_ready_for(1));
        hosts.shutdown().await;
    }

    #[tokio::test]
    async fn a_panic_is_an_answer_for_its_step() {
        let mut hosts = NodeSteps::default();
        hosts.start(3, |_| async { std::panic::panic_any("a bug") });
        let (step, done) = hosts.next().await.unwrap_or_else(|| (0, Ok(did())));
        assert!(step == 3 && done.is_err(), "{step} {done:?}");
    }
}
