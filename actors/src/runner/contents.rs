//! Announces this node's *contents*: the images and the sources of repositories that are on its disk. The
//! planner prefers the node for jobs that need them.

use std::sync::Arc;
use std::time::Duration;

use ractor::ActorProcessingErr;
use state_machine::AnnounceContents;

use super::context::RunnerContext;

/// Minimum time between two checks, in heartbeat intervals. Listing images is slow if the container engine
/// has many.
const PAUSE_HEARTBEATS: u32 = 5;
/// An idle node checks this often, to notice images that somebody else has pulled or removed.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);

pub(super) async fn announce(context: RunnerContext) -> Result<(), ActorProcessingErr> {
    context.wait_until_ready_to_announce().await?;

    loop {
        let takes_jobs = context.options.facts.capacity.slots > 0;
        let is_current = if takes_jobs { update(&context).await } else { true };

        // A failed update is repeated after this pause. Otherwise, also wait until the contents may have
        // changed.
        tokio::time::sleep(context.options.heartbeat * PAUSE_HEARTBEATS).await;
        if is_current {
            tokio::select! {
                () = context.attempt_ended.notified() => {}
                () = tokio::time::sleep(IDLE_INTERVAL) => {}
            }
        }
    }
}

/// Announces this node's images and sources if they have changed. Returns whether the cluster's record is now
/// up to date.
async fn update(context: &RunnerContext) -> bool {
    let Some(contents) = context.work.contents().await.map(Arc::new) else { return false };
    let node = context.options.facts.node;
    let known = context.replica.state().contents.get(&node).cloned().unwrap_or_default();
    if known == contents {
        return true;
    }

    context.announce("contents", AnnounceContents { node, contents }.into()).await
}
