//! Tells runners what the replicated state says about their attempts: paused, to be stopped, or no longer
//! placed here. Every node has the state, so this needs no messages from the leader.

use std::time::Duration;

use ractor::ActorProcessingErr;
use tokio_util::sync::CancellationToken;

use super::handle::Runners;

/// Minimum time between two checks. A busy cluster applies thousands of entries per second.
const MIN_INTERVAL: Duration = Duration::from_millis(20);

pub(super) async fn run(runners: Runners, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut applied = runners.context.replica.applied();
    loop {
        runners.sync_with_state();

        let Some(changed) = stop.run_until_cancelled(applied.changed()).await else { return Ok(()) };
        changed?;
        if stop.run_until_cancelled(tokio::time::sleep(MIN_INTERVAL)).await.is_none() {
            return Ok(());
        }
    }
}
