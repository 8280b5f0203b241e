//! Commits the start and the mark of an attempt, under its fence. An attempt that has been replaced gets neither.

use attempt::report::{ReportOutcome, report};
use attempt::work::{Clearance, StartRefused};
use cluster_state::Deadline;
use domain::{AttemptId, Fence, JobState, Mark};
use futures::FutureExt;
use futures::future::BoxFuture;
use state_machine::{AttemptReport, Progress};
use tokio::time::Instant;

use super::context::{RunnerContext, current_job_state};

/// A step that ends with the lease starts only while at least the lease, divided by this number, is left.
const LEASE_DIVISOR: u32 = 4;

pub(super) struct ClusterClearance {
    pub context: RunnerContext,
    pub attempt: AttemptId,
    pub fence: Fence,
}

impl Clearance for ClusterClearance {
    fn confirm(&self) -> BoxFuture<'_, Result<(), StartRefused>> {
        async {
            let node = self.context.options.facts.node;
            let job_state = current_job_state(&self.context.replica.state(), node, self.attempt, self.fence);
            if job_state != Some(JobState::Running) {
                self.commit(Progress::Started { at: clock::now() }).await?;
            }
            if self.context.replica.state().is_marked(self.attempt.job) {
                self.wait_until_marked_steps_may_run().await;
            }
            Ok(())
        }
        .boxed()
    }

    fn mark(&self, mark: Mark) -> BoxFuture<'_, Result<(), StartRefused>> {
        async {
            let is_marked = self.context.active_runners().get(&self.attempt).is_some_and(|own| own.is_marked);
            if !is_marked {
                self.commit(Progress::Marked(mark)).await?;
                self.wait_until_marked_steps_may_run().await;
            }
            Ok(())
        }
        .boxed()
    }
}

impl ClusterClearance {
    async fn commit(&self, what: Progress) -> Result<(), StartRefused> {
        let node = self.context.options.facts.node;
        let progress = AttemptReport { attempt: self.attempt, fence: self.fence, node, what };
        match report(&self.context.replica, progress).await {
            ReportOutcome::Applied => Ok(()),
            ReportOutcome::Refused(refusal) => Err(StartRefused::ByCluster(refusal)),
            ReportOutcome::TooLarge(why) => Err(StartRefused::TooLarge(why)),
            // This process is stopping. The attempt continues after the restart.
            ReportOutcome::Stopped => std::future::pending().await,
        }
    }

    /// After an outage, the mark may be committed before the lease is renewed. Ending the attempt with the lease would
    /// then kill it at once.
    async fn wait_until_marked_steps_may_run(&self) {
        let mut lease = self.context.deadline.subscribe();
        while !self.take_deadline_of_mark() {
            // `self` holds the sender, so the channel stays open.
            drop(lease.changed().await);
        }
    }

    /// Returns false, and changes nothing, if that deadline is too near.
    fn take_deadline_of_mark(&self) -> bool {
        let context = &self.context;
        let state = context.replica.state();
        let mut runners = context.active_runners();
        let Some(runner) = runners.get_mut(&self.attempt) else { return false };

        let needed = Instant::now() + context.options.first_lease / LEASE_DIVISOR;
        let has_lease = context.deadline.borrow().is_some_and(|end| end >= needed);
        if !has_lease && state.deadline_of(self.attempt.job, true) == Deadline::Lease {
            return false;
        }
        runner.is_marked = true;
        runner.deadline.send_replace(context.deadline_for(&state, self.attempt, true));
        true
    }
}
