//! Announces this node's properties: its pool, attributes, taints, disk and devices. Commands and metrics
//! call them "traits".
//!
//! The replicated state holds default properties until the first announcement, and possibly stale ones after
//! a restart. The node offers no slots until they are correct ([`RunnerContext::may_offer_slots`]). Jobs may
//! have been placed earlier, so the node also checks each job before starting it
//! ([`RunnerContext::reason_not_to_start`]).

use ractor::ActorProcessingErr;
use state_machine::{AnnounceTraits, NodeRegistration};

use super::context::RunnerContext;

pub(super) async fn announce(context: RunnerContext) -> Result<(), ActorProcessingErr> {
    context.wait_until_ready_to_announce().await?;

    loop {
        if announce_if_changed(&context).await {
            // Catch up with the leader first, because heartbeats read the local state. If that fails, a later
            // heartbeat offers the slots.
            drop(context.replica.current().await);
            context.properties_announced.notify_one();
        }
        tokio::time::sleep(context.options.heartbeat).await;
    }
}

/// Returns whether the cluster has accepted new properties.
async fn announce_if_changed(context: &RunnerContext) -> bool {
    let NodeRegistration { node, boot, .. } = context.options.facts;
    let properties = context.properties();
    if context.replica.state().node_properties(node) == &properties {
        return false;
    }

    context.announce("traits", AnnounceTraits { node, boot, traits: properties }.into()).await
}
