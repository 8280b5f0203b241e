//! Runs the steps that the node does itself, outside of the job's container.
//!
//! Such a step starts when the spool says that the init has started its order. The job can forge that, so
//! only one step runs at a time, each order runs once, and no step outlives its order.

use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use tokio::task::JoinSet;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::lead::Did;

/// The error is a message for the person who pushed.
pub(super) type Done = Result<Did, String>;

/// The steps of one attempt that the node runs.
#[derive(Default)]
pub(super) struct Hosts {
    /// The last step that was started.
    last: Option<u32>,
    tasks: JoinSet<(u32, Done)>,
    /// Writes to the workspace that cannot be aborted, and work left to do after a step.
    writes: TaskTracker,
}

impl Hosts {
    /// Whether a step may start: nothing of an earlier step is left, and this step comes after it.
    pub(super) fn ready_for(&self, step: u32) -> bool {
        self.tasks.is_empty() && self.writes.is_empty() && self.last.is_none_or(|last| step > last)
    }

    /// The step that is running.
    pub(super) fn under_way(&self) -> Option<u32> {
        self.last.filter(|_| !self.tasks.is_empty())
    }

    /// Starts a step. Call only if [`Hosts::ready_for`] is true. The work holds the token while it writes
    /// into the workspace.
    pub(super) fn begin<F>(&mut self, step: u32, work: impl FnOnce(TaskTrackerToken) -> F)
    where
        F: Future<Output = Done> + Send + 'static,
    {
        self.last = Some(step);
        let work = AssertUnwindSafe(work(self.writes.token())).catch_unwind();
        self.tasks.spawn(async move {
            let panicked = |_| Err("the node's part of this step panicked (see the node's log)".to_owned());
            (step, work.await.unwrap_or_else(panicked))
        });
    }

    /// Adds work that must end before the next step starts.
    pub(super) fn afterwards(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.writes.spawn(work);
    }

    /// Skips a step that ran before a restart.
    pub(super) fn skip(&mut self, step: u32) {
        self.last = Some(step);
    }

    /// Waits for the next result. None if no step is running. An aborted step has no result, because the init
    /// ended its order itself.
    pub(super) async fn next(&mut self) -> Option<(u32, Done)> {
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

    /// Aborts the running step and waits until nothing of it is left.
    pub(super) async fn over(&mut self) {
        self.tasks.shutdown().await;
        self.writes.close();
        self.writes.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attempt::native::NativeDone;
    use tokio::sync::oneshot;

    fn did() -> Did {
        Did::Native(NativeDone::default())
    }

    #[tokio::test]
    async fn one_step_at_a_time_each_once_in_order() {
        let mut hosts = Hosts::default();
        let (go, wait) = oneshot::channel::<()>();
        assert!(hosts.ready_for(1));
        hosts.begin(1, |_| async { wait.await.map(|()| did()).map_err(|e| e.to_string()) });
        assert_eq!(hosts.under_way(), Some(1));
        assert!(!hosts.ready_for(2), "one is under way");
        drop(go);
        let (step, done) = hosts.next().await.unwrap_or_else(|| (0, Ok(did())));
        assert!(step == 1 && done.is_err(), "{step} {done:?}");
        assert_eq!(hosts.under_way(), None);
        // A forged or repeated order.
        assert!(!hosts.ready_for(0) && !hosts.ready_for(1) && hosts.ready_for(2));
        assert!(hosts.next().await.is_none());
    }

    #[tokio::test]
    async fn an_aborted_step_has_no_answer_and_the_next_waits_for_what_it_writes() {
        let mut hosts = Hosts::default();
        let (keep, kept) = oneshot::channel();
        hosts.begin(0, |token| async {
            drop(keep.send(token));
            std::future::pending().await
        });
        let token = kept.await.ok();
        assert!(token.is_some());
        hosts.abort();
        assert!(hosts.next().await.is_none());
        assert!(!hosts.ready_for(1), "it still writes");
        drop(token);
        assert!(hosts.ready_for(1));
        hosts.over().await;
    }

    #[tokio::test]
    async fn a_panic_is_an_answer_for_its_step() {
        let mut hosts = Hosts::default();
        hosts.begin(3, |_| async { std::panic::panic_any("a bug") });
        let (step, done) = hosts.next().await.unwrap_or_else(|| (0, Ok(did())));
        assert!(step == 3 && done.is_err(), "{step} {done:?}");
    }
}
