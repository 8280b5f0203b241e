//! Announces this node's pool, attributes, taints, disk and devices, and keeps jobs away that do not suit them.
//!
//! The state has the defaults until the first announcement, and the old traits after a restart. The node offers no
//! slots meanwhile. Jobs may have been placed before that, so it also checks each job before it starts.

use std::sync::Arc;

use domain::{AnnounceTraits, NodeFacts};
use ractor::ActorProcessingErr;

use super::shared::RunnerContext;

pub(super) async fn announce(shared: RunnerContext) -> Result<(), ActorProcessingErr> {
    shared.until_announcements_are_accepted().await?;
    let NodeFacts { node, boot, .. } = shared.options.facts;
    let traits = &shared.options.traits;
    loop {
        if shared.replica.state().traits_of(node) != traits
            && shared
                .announce("traits", AnnounceTraits { node, boot, traits: Arc::clone(traits) }.into())
                .await
        {
            // Heartbeats use this node's state, which may be behind the leader's. If that cannot catch up
            // now, a later heartbeat offers the slots.
            drop(shared.replica.current().await);
            shared.traits_announced.notify_one();
        }
        tokio::time::sleep(shared.options.heartbeat).await;
    }
}
