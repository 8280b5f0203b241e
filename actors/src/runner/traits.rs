//! Announces this node's pool, attributes, taints, disk and devices, and keeps jobs away that do not suit them.
//!
//! The state has the defaults until the first announcement, and the old traits after a restart. The node offers no
//! slots meanwhile. Jobs may have been placed before that, so it also checks each job before it starts.

use std::sync::Arc;

use domain::{AnnounceTraits, ClusterState, Command, JobId, JobState, NodeFacts, Release};
use ractor::ActorProcessingErr;

use super::Shared;

pub(super) async fn announce(shared: Shared) -> Result<(), ActorProcessingErr> {
    shared.until_announcements_are_accepted().await?;
    let NodeFacts { node, boot, .. } = shared.options.facts;
    let traits = &shared.options.traits;
    loop {
        if shared.replica.state().traits_of(node) != traits
            && shared
                .announce("traits", AnnounceTraits { node, boot, traits: Arc::clone(traits) }.into())
                .await
        {
            // The heart reads this node's state, which may be behind the leader's. If that cannot catch up
            // now, a later heartbeat offers the slots.
            drop(shared.replica.current().await);
            shared.traits_announced.notify_one();
        }
        tokio::time::sleep(shared.options.heartbeat).await;
    }
}

impl Shared {
    pub(super) async fn until_announcements_are_accepted(&self) -> Result<(), ActorProcessingErr> {
        self.registered.subscribe().wait_for(|registered| *registered).await?;
        let mut applied = self.replica.applied();
        if !self.may_offer_slots() {
            tracing::info!(
                "taking no jobs until the cluster has this node's traits; all nodes need release 0.2 for that"
            );
        }
        while self.replica.state().release < Release::SECOND {
            applied.changed().await?;
        }
        Ok(())
    }

    /// Returns whether the announcement was applied.
    pub(super) async fn announce(&self, what: &str, command: Command) -> bool {
        crate::announce::announce(&*self.replica, what, command).await
    }

    /// Whether the planner knows enough about this node.
    pub(super) fn may_offer_slots(&self) -> bool {
        let (state, traits) = (self.replica.state(), &self.options.traits);
        // No job can have requirements yet, so only taints matter.
        if state.release < Release::SECOND {
            return traits.taints.is_empty();
        }
        state.traits_of(self.options.facts.node) == traits
    }

    /// Why a job that is placed here must not start. A job that has started may go on.
    pub(super) fn mismatch(&self, state: &ClusterState, job: JobId) -> Option<String> {
        state.jobs.get(&job).filter(|job| job.state == JobState::Placed)?;
        if let Some(obstacle) = self.options.fitness.obstacles().first() {
            return Some(obstacle.to_string());
        }
        let traits = &self.options.traits;
        state.trait_mismatch(job, traits).or_else(|| {
            let mut given = state.devices.get(&job)?.iter();
            let (kind, id) =
                given.find(|(kind, id)| traits.devices.get(kind).is_none_or(|ids| !ids.contains(id)))?;
            Some(format!("it no longer has the {kind} device {id:?}"))
        })
    }
}
