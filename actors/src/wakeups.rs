//! The two things that wake a background loop: a regular tick, and an effect of the state machine.

use std::time::Duration;

use domain::LogIndex;
use ractor::ActorProcessingErr;
use state_machine::Effect;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Interval, MissedTickBehavior};

/// Returns an interval whose first tick is immediate. After a slow round, it does not catch up on missed
/// ticks.
pub(crate) fn ticker(period: Duration) -> Interval {
    let mut ticker = tokio::time::interval(period);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticker
}

/// Waits for an effect that `is_relevant` accepts. Also returns if effects were missed, because one of those
/// may have been relevant. Safe to cancel.
pub(crate) async fn wait_for_effect(
    effects: &mut Receiver<(LogIndex, Effect)>,
    is_relevant: fn(&Effect) -> bool,
) -> Result<(), ActorProcessingErr> {
    loop {
        match effects.recv().await {
            Ok((_, effect)) if is_relevant(&effect) => return Ok(()),
            Ok(_) => {}
            Err(RecvError::Lagged(_)) => return Ok(()),
            Err(RecvError::Closed) => return Err("the store has closed".into()),
        }
    }
}
