//! Keeps a failed attempt of a debug run, by holding back the order that ends its init (docs/adr/0042).

use std::time::Duration;

use common::duration;
use domain::{Outcome, Reply};
use state_machine::KeepAttempt;
use tokio::task::JoinSet;
use tracing::Instrument;

use crate::attempt_state::RunningAttempt;
use crate::node::replica::JobReplica;

const REPORT_RETRY_DELAY: Duration = Duration::from_secs(1);
const TIME_IS_UP: &str = "its time is up";

#[derive(Default)]
pub(super) struct Keeper {
    has_begun: bool,
    /// Has a task while the attempt is kept. It returns why the attempt is kept no longer.
    wait: JoinSet<String>,
}

impl Keeper {
    pub(super) fn is_keeping(&self) -> bool {
        !self.wait.is_empty()
    }

    /// Begins to keep the attempt if its steps have just failed. Then returns for how long at most.
    pub(super) async fn begin_if_failed(&mut self, running: &mut RunningAttempt) -> Option<Duration> {
        let limit = running.inputs.keep.filter(|_| !self.has_begun)?;
        let (outcome, reason) = running.steps_outcome()?;
        if !matches!(outcome, Outcome::Failed | Outcome::TimedOut) {
            return None;
        }
        self.has_begun = true;
        let replica = running.node.replica.clone();
        let attempt = running.task.attempt;
        // The log has these lines already if the node has restarted.
        if !replica.view().kept_attempts().contains(&attempt) {
            let job = attempt.job;
            let time = duration::format(limit.as_millis() as u64);
            for line in [
                format!("the job is kept for {time}, because {reason}"),
                format!("to enter it: troupe shell {job}"),
                format!("to let it finish: troupe job release {job}"),
            ] {
                running.log.write_message(0, &line).await;
            }
        }
        let report = KeepAttempt { attempt, fence: running.task.fence, node: running.node.options.node };
        // The node's own limit also holds while there is no leader.
        let wait = tokio::time::timeout(limit, wait_for_release(replica, report));
        self.wait.spawn(async { wait.await.unwrap_or_else(|_| TIME_IS_UP.to_owned()) }.in_current_span());
        Some(limit)
    }

    /// Waits until the attempt is kept no longer, and returns why. Returns None at once if it is not kept.
    pub(super) async fn next_release(&mut self) -> Option<String> {
        Some(self.wait.join_next().await?.unwrap_or_else(|join| join.to_string()))
    }
}

async fn wait_for_release(replica: JobReplica, report: KeepAttempt) -> String {
    let mut applied = replica.applied();
    let record = || replica.view().kept_attempts().get(&report.attempt).copied();
    while record().is_none() {
        match replica.propose(report.clone().into()).await {
            Ok(Reply::Refused(refusal)) => return refusal.to_string(),
            Ok(_) => break,
            Err(error) => tracing::warn!(%error, "cannot report that an attempt is kept yet; retrying"),
        }
        tokio::time::sleep(REPORT_RETRY_DELAY).await;
    }
    loop {
        let left = match record() {
            Some(kept) if kept.is_released => return "it was released".to_owned(),
            Some(kept) => Duration::from_millis(kept.until.millis_since(clock::now())),
            None => Duration::MAX,
        };
        if left.is_zero() || !matches!(tokio::time::timeout(left, applied.changed()).await, Ok(Ok(()))) {
            return TIME_IS_UP.to_owned();
        }
    }
}
