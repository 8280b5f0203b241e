//! Tells runners what the replicated state says about their attempts: paused, to be stopped, or no longer
//! placed here. Every node has the state, so this needs no messages from the leader.

use std::time::Duration;

use ractor::ActorProcessingErr;
use tokio_util::sync::CancellationToken;

use super::{Runners, lock, present};

/// Minimum time between two checks. A busy cluster applies thousands of entries per second.
const MIN_PAUSE: Duration = Duration::from_millis(20);

pub(super) async fn run(runners: Runners, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut applied = runners.shared.replica.applied();
    loop {
        runners.heed();
        let next = async {
            applied.changed().await?;
            tokio::time::sleep(MIN_PAUSE).await;
            Ok(())
        };
        match stop.run_until_cancelled(next).await {
            None => return Ok(()),
            Some(Ok(())) => {}
            Some(Err(closed)) => return Err(closed),
        }
    }
}

impl Runners {
    /// Tells every runner what the local state says now. Safe to repeat.
    pub(super) fn heed(&self) {
        let (state, node) = (self.shared.replica.state(), self.shared.options.facts.node);
        for (attempt, held) in lock(&self.shared).iter_mut() {
            if present(&state, node, *attempt, held.fence).is_none() {
                held.kill.cancel();
            }
            if state.must_stop(attempt.job) {
                held.cancel();
            }
            held.pause(state.paused_runs.contains(&attempt.job.run));
        }
    }
}
