//! Carries out what the rules ask for while this node leads: one change at a time, then a new decision.
//!
//! Must not depend on why a change is due: `rules` decides that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::alias::LogIdOf;
use openraft::raft::Precondition;

use super::Members;
use super::rules::{Change, Seen, decide};
use crate::types::{NodeAddress, TypeConfig};

pub(crate) async fn run(members: Arc<Members>) {
    let mut silent = BTreeSet::new();
    let mut tick = tokio::time::interval(members.timings.heartbeat * 2);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        members.caller.book.learn(members.metrics().membership_config.nodes());
        // A cluster without an id is still being formed by its first nodes.
        if members.view.current().state.cluster.is_none() {
            continue;
        }
        let Some((seen, based_on)) = members.look() else { continue };
        tell(&mut silent, &seen, members.rules.heard_within);
        match decide(&seen, &members.rules_in_force()) {
            Some(change) => members.carry_out(change, based_on).await,
            None => {
                members.remove_who_never_came(&seen).await;
                members.raise_release().await;
                members.adopt_settings(&seen).await;
            }
        }
    }
}

/// Logs once when a member is not heard any more, and once when it is heard again.
fn tell(silent: &mut BTreeSet<u64>, seen: &Seen, heard_within: Duration) {
    for (id, peer) in &seen.peers {
        let node = &peer.address;
        if peer.silent <= heard_within {
            if silent.remove(id) {
                tracing::info!(%node, "member is reachable again");
            }
        } else if silent.insert(*id) {
            tracing::warn!(%node, "member is unreachable");
        }
    }
}

impl Members {
    async fn carry_out(&self, change: Change, based_on: Option<LogIdOf<TypeConfig>>) {
        tracing::info!(?change, "changing the members");
        let wanted: ChangeMembers<u64, NodeAddress> = match change {
            Change::HandOver => {
                if let Err(error) = self.hand_over(None).await {
                    tracing::warn!(%error, "this node was removed but still leads");
                }
                return;
            }
            // Adds no voters. This completes a change that was left half done.
            Change::Flatten => ChangeMembers::AddVoterIds(BTreeSet::new()),
            Change::Readdress(id, address) => ChangeMembers::SetNodes(BTreeMap::from([(id, address)])),
            Change::Add(id, address) => ChangeMembers::AddNodes(BTreeMap::from([(id, address)])),
            Change::Voters(voters) => ChangeMembers::ReplaceAllVoters(voters),
            Change::Drop(id) => ChangeMembers::RemoveNodes(BTreeSet::from([id])),
        };
        // The change is valid only for the membership it was based on.
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: based_on };
        let mut leadership = self.leadership.clone();
        tokio::select! {
            biased;
            changed = self.raft.change_membership_if(wanted, true, [unchanged]) => match changed {
                Ok(done) => tracing::info!(index = done.log_id.index, "changed the members"),
                Err(error) => tracing::warn!(%error, "failed to change the members; retrying"),
            },
            // The next leader decides again.
            _ = leadership.wait_for(|now| !now.is_me) => {}
        }
    }
}
