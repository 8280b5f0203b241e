//! Commits the start and the mark of an attempt, under its fence. An attempt that has been replaced gets neither.

use attempt::report::{ReportOutcome, report};
use attempt::work::{Clearance, StartRefused};
use cluster_state::Deadline;
use domain::{AttemptId, Capability, Fence, JobState, Mark};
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
            let state = self.context.replica.state();
            let job_state =
                current_job_state(&state, self.context.options.facts.node, self.attempt, self.fence);
            drop(state);

            let started = Progress::Started { at: clock::now() };
            if self.is_marked_by_start() {
                self.commit_mark(started).await
            } else if job_state == Some(JobState::Running) {
                Ok(())
            } else {
                self.commit(started).await
            }
        }
        .boxed()
    }

    fn mark(&self, mark: Mark) -> BoxFuture<'_, Result<(), StartRefused>> {
        self.commit_mark(Progress::Marked(mark)).boxed()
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

    /// The leader takes a lock away only while the node has no lease. So an attempt still has its lock if one lease has
    /// lasted from before the commit until now. Otherwise the commit is repeated.
    async fn commit_mark(&self, mut what: Progress) -> Result<(), StartRefused> {
        if !self.are_marks_agreed() {
            // When the cluster agrees on marks, it gives a running job one from the forecast.
            let started = Progress::Started { at: clock::now() };
            self.commit(started.clone()).await?;
            if self.is_marked_by_start() {
                // The cluster may have agreed just before. The start is then the mark, and another would be refused.
                what = started;
            }
        }

        while self.are_marks_agreed() && !self.is_marked() {
            let lease_end = self.wait_for_lease().await;
            self.commit(what.clone()).await?;
            self.take_deadline_of_mark(lease_end);
        }
        Ok(())
    }

    fn is_marked_by_start(&self) -> bool {
        self.context.replica.state().cause_in_settings(self.attempt.job).is_some()
    }

    fn are_marks_agreed(&self) -> bool {
        self.context.replica.state().release.has(Capability::Marks)
    }

    fn is_marked(&self) -> bool {
        self.context.active_runners().get(&self.attempt).is_some_and(|runner| runner.is_marked)
    }

    fn is_enough(&self, lease_end: Option<Instant>) -> bool {
        let needs_lease = self.context.replica.state().deadline_of(self.attempt.job, true) == Deadline::Lease;
        let needed = Instant::now() + self.context.options.first_lease / LEASE_DIVISOR;
        !needs_lease || lease_end.is_some_and(|end| end >= needed)
    }

    /// Returns the end of the lease.
    async fn wait_for_lease(&self) -> Option<Instant> {
        let mut lease = self.context.deadline.subscribe();
        loop {
            let lease_end = *lease.borrow_and_update();
            if self.is_enough(lease_end) {
                return lease_end;
            }
            // `self` holds the sender, so the channel stays open.
            drop(lease.changed().await);
        }
    }

    /// Changes nothing if too little of that lease is left.
    fn take_deadline_of_mark(&self, lease_end: Option<Instant>) {
        let state = self.context.replica.state();
        let mut runners = self.context.active_runners();
        if let Some(runner) = runners.get_mut(&self.attempt).filter(|_| self.is_enough(lease_end)) {
            runner.is_marked = true;
            runner.deadline.send_replace(self.context.deadline_for(&state, self.attempt, true));
        }
    }
}
