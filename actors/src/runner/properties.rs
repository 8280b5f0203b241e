//! Announces this node's pool, attributes, taints, disk and devices, and keeps jobs away that do not suit them.
//!
//! The state has the defaults until the first announcement, and the old traits after a restart. The node offers no
//! slots meanwhile. Jobs may have been placed before that, so it also checks each job before it starts.

use std::sync::Arc;

use domain::{AnnounceTraits, NodeRegistration};
use ractor::ActorProcessingErr;

use super::context::RunnerContext;

pub(super) async fn announce(context: RunnerContext) -> Result<(), ActorProcessingErr> {
    context.until_announcements_are_accepted().await?;
    let NodeRegistration { node, boot, .. } = context.options.facts;
    let traits = &context.options.traits;
    loop {
        if context.replica.state().node_properties(node) != traits
            && context
                .announce("traits", AnnounceTraits { node, boot, traits: Arc::clone(traits) }.into())
                .await
        {
            // Heartbeats use this node's state, which may be behind the leader's. If that cannot catch up
            // now, a later heartbeat offers the slots.
            drop(context.replica.current().await);
            context.traits_announced.notify_one();
        }
        tokio::time::sleep(context.options.heartbeat).await;
    }
}
