//! Applies the membership changes that `rules::decide` chooses, one at a time, while this node leads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::tasks::Task;
use openraft::ChangeMembers;
use openraft::alias::LogIdOf;
use openraft::raft::Precondition;

use super::Members;
use super::rules::{Change, LeaderView, decide};
use crate::types::{NodeAddress, TypeConfig};

/// Checks the members periodically, and makes at most one change each time. Does nothing on a follower.
pub(crate) async fn run(members: Arc<Members>) {
    let mut unreachable = BTreeSet::new();
    let mut tick = tokio::time::interval(members.timings.heartbeat * 2);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);

    loop {
        tick.tick().await;
        members.update_addresses();

        // Change nothing while this process may be a copy: a second process of a node that is already
        // running, for example on a cloned machine. A copy of the only voter elects itself. It learns that it
        // is a copy by calling the node's recorded address, so it must not replace that address with its own.
        if !members.processes.counts_as_first() {
            continue;
        }
        // A cluster without an id is still being formed by its first nodes.
        if members.view.current().state.cluster.is_none() {
            continue;
        }

        let Some((observed, based_on)) = members.leader_view() else { continue };
        log_reachability(&mut unreachable, &observed, members.rules.reachable_within);

        match decide(&observed, &members.effective_rules()) {
            Some(change) => members.apply_change(change, based_on).await,
            // The membership is as it should be, which leaves time for less urgent work.
            None => {
                members.remove_absent_joiner(&observed).await;
                members.raise_release().await;
                members.adopt_settings(&observed).await;
            }
        }
    }
}

/// Logs when a member becomes unreachable, and when it is back. `unreachable` keeps the ids between calls.
fn log_reachability(unreachable: &mut BTreeSet<u64>, observed: &LeaderView, reachable_within: Duration) {
    for (id, peer) in &observed.peers {
        let node = &peer.address;
        if peer.silent_for <= reachable_within {
            if unreachable.remove(id) {
                tracing::info!(%node, "member is reachable again");
            }
        } else if unreachable.insert(*id) {
            tracing::warn!(%node, "member is unreachable");
        }
    }
}

impl Members {
    /// Carries out a change and waits for it. `based_on` is the log id of the membership from which the
    /// change was decided.
    async fn apply_change(&self, change: Change, based_on: Option<LogIdOf<TypeConfig>>) {
        tracing::info!(?change, "changing the members");
        let update: ChangeMembers<u64, NodeAddress> = match change {
            // This node's removal is committed, but a leader never takes away its own vote. So it makes
            // another voter lead, which then demotes it.
            Change::HandOver => {
                let handed_over = self.hand_over(None).await;
                let subject_of_failure = "this node was removed but still leads";
                self.tasks.record_for(Task::Membership, subject_of_failure, &handed_over);
                return;
            }
            // Adding an empty set of voters makes openraft finish an interrupted joint consensus change.
            Change::Flatten => ChangeMembers::AddVoterIds(BTreeSet::new()),
            Change::Readdress(id, address) => ChangeMembers::SetNodes(BTreeMap::from([(id, address)])),
            Change::Add(id, address) => ChangeMembers::AddNodes(BTreeMap::from([(id, address)])),
            Change::Voters(voters) => ChangeMembers::ReplaceAllVoters(voters),
            Change::Drop(id) => ChangeMembers::RemoveNodes(BTreeSet::from([id])),
        };

        // Apply the change only if the membership has not changed since the decision.
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: based_on };
        let keep_demoted_as_learners = true;
        let mut leadership = self.leadership.clone();
        tokio::select! {
            biased;
            changed = self.raft.change_membership_if(update, keep_demoted_as_learners, [unchanged]) => {
                self.tasks.record(Task::Membership, &changed);
                if let Ok(done) = changed {
                    tracing::info!(index = done.log_id.index, "changed the members");
                }
            }
            // Stop waiting if this node loses leadership. The next leader makes its own decision.
            _ = leadership.wait_for(|now| !now.is_me) => {}
        }
    }
}
