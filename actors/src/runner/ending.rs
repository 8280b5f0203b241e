//! Ends attempts from outside: at the node's drain deadline, or when the node is no longer a member.

use std::sync::atomic::Ordering;
use std::time::Duration;

use domain::{AttemptId, Outcome, Timestamp};
use tokio::time::Instant;

use super::work::{Finished, Survivor};
use super::{Held, Runners, Shared, lock};
use crate::clock;

/// Time between two checks of what still runs.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A drain deadline counts as reached this long after it by the local clock, because the clock of the node
/// that timestamps the reports may be slower.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(1);

impl Shared {
    /// Corrects the outcome of an attempt that this node cancelled at its drain deadline: it counts as lost,
    /// so that its job is queued again, unless the job was cancelled or preempted.
    pub(super) fn corrected(&self, attempt: AttemptId, finished: Finished) -> Finished {
        let cut = finished.outcome == Outcome::Cancelled && self.drained.load(Ordering::Relaxed);
        match cut && !self.replica.state().must_stop(attempt.job) {
            true => Finished { outcome: Outcome::Lost, reason: "its node drains".to_owned(), ..finished },
            false => finished,
        }
    }

    fn is_drained(&self) -> bool {
        let (state, mine) = (self.replica.state(), clock::now());
        let now = state.now.max(Timestamp(mine.0.saturating_sub(CLOCK_TOLERANCE.as_millis() as u64)));
        state.nodes.get(&self.options.facts.node).is_some_and(|node| node.is_drained_by(now))
    }
}

impl Runners {
    /// Cancels all attempts once this node's drain deadline is over.
    pub(super) fn end_drained(&self) {
        if !self.shared.is_drained() {
            return;
        }
        let mut held = lock(&self.shared);
        let mut running = held.values_mut().filter(|held| !held.cancelled).peekable();
        if running.peek().is_some() {
            // `corrected` reads this when they end.
            self.shared.drained.store(true, Ordering::Relaxed);
        }
        let ended = running.map(Held::cancel).count();
        if ended > 0 {
            tracing::info!(attempts = ended, "drain deadline reached: cancelling all attempts");
        }
    }

    /// Waits until no attempt has a runner here and no job is placed on this node. New ones may come unless
    /// the node drains.
    pub async fn empty(&self) {
        let (mut busy, mut applied) = (self.busy.subscribe(), self.shared.replica.applied());
        let node = self.shared.options.facts.node;
        loop {
            let given = self.shared.replica.state().held_jobs(node).next().is_some();
            if *busy.borrow_and_update() == 0 && !given {
                return;
            }
            tokio::select! {
                // The first sender is owned by `self`. The second is dropped with the store, and then no more
                // jobs come.
                changed = busy.changed() => if changed.is_err() { return },
                changed = applied.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Forgets all runners. Called when the runner supervisor stops, and again when it starts, in case it
    /// crashed.
    pub(super) fn forget_runners(&self) {
        self.ready.send_replace(false);
        lock(&self.shared).clear();
    }

    /// Kills all attempts and removes the networks of all slots, because this node is no longer a member of
    /// the cluster. Returns when nothing is left. The ends cannot be reported to anyone.
    pub async fn end_all(&self) {
        self.shared.deadline.send_replace(Some(Instant::now()));
        loop {
            match self.shared.work.survivors().await {
                Ok(survivors) if survivors.is_empty() => break,
                Ok(survivors) => {
                    for Survivor { attempt, fence, .. } in survivors {
                        self.shared.work.clean(attempt, fence).await;
                    }
                }
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
        self.shared.work.tidy(0).await;
    }
}
