//! The store's public methods for listing members, removing them and transferring leadership.

use std::collections::BTreeSet;
use std::time::Duration;

use domain::NodeId;

use super::{LinkFault, Member, MembersError, MembersReply, MembersRequest, RemovalNotice, Role};
use crate::store::Store;

impl Store {
    /// Returns the leader, or None if this node has lost contact with it or the leader has lost its quorum.
    /// Raft itself keeps reporting the last leader until another is elected.
    #[must_use]
    pub fn live_leader(&self) -> Option<NodeId> {
        let members = self.membership();
        let leader = {
            let leadership = members.leadership.borrow();
            let (leader, _) = leadership.leader.as_ref()?;
            let is_quorumless =
                !leadership.is_me && members.observations().quorumless_term == Some(leadership.term);
            if is_quorumless {
                return None;
            }
            NodeId(*leader)
        };

        // A sole voter is its own quorum, so it is never cut off.
        let is_in_contact = !members.is_cut_off() || self.status().voters == [NodeId(members.id())];
        is_in_contact.then_some(leader)
    }

    /// Records that the leader of `term` reported having no quorum. None clears the record. Such a leader
    /// still sends heartbeats, so its followers cannot detect the problem themselves.
    pub fn set_quorumless_term(&self, term: Option<u64>) {
        self.membership().observations().quorumless_term = term;
    }

    /// Records the members that fail to prove their progress. No change of voters relies on them.
    pub fn set_stalled_members(&self, members: std::collections::BTreeSet<NodeId>) {
        self.membership().observations().stalled = members;
    }

    /// Fetches the member list from the leader. Falls back to this node's own list if no leader answers.
    pub async fn members(&self) -> Vec<Member> {
        let leadership = self.leadership().borrow().clone();
        if self.live_leader().is_some()
            && let Ok(MembersReply::Members(members)) =
                self.membership().ask_leader(leadership, MembersRequest::List, None).await
        {
            return members;
        }

        // No leader has answered, so the last known one is listed as an ordinary voter.
        let mut members = self.membership().list();
        for member in &mut members {
            if member.role == Role::Leader {
                member.role = Role::Voter;
            }
        }
        members.sort_by(|a, b| (a.role, &a.name).cmp(&(b.role, &b.name)));
        members
    }

    /// Returns this node's own member list without a network call. `silent` and `behind` are set only on the
    /// leader.
    #[must_use]
    pub fn known_members(&self) -> Vec<Member> {
        if self.is_leader() { self.membership().list_with_progress() } else { self.membership().list() }
    }

    /// Returns the reason that `node` gave for refusing this node's last link, if it did.
    #[must_use]
    pub fn refusal_by(&self, node: NodeId) -> Option<String> {
        self.membership().connector.addresses.refusal(node.0)
    }

    /// Returns how long a node may go without contact before it counts as cut off.
    #[must_use]
    pub fn silent_after(&self) -> Duration {
        self.membership().silent_after()
    }

    /// Returns the faults of this node's links to other peers.
    #[must_use]
    pub fn link_faults(&self) -> Vec<(NodeId, LinkFault)> {
        self.membership().link_faults()
    }

    /// Returns how long the last proof of a sync took.
    #[must_use]
    pub fn sync_time(&self) -> Duration {
        *self.membership().sync_time.lock()
    }

    /// Whether this node leads and a majority follows it.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.live_leader() == Some(NodeId(self.membership().id()))
    }

    /// Updates the leader gauge. Call this before each metrics scrape, because Raft reports no change when a
    /// leader loses its quorum.
    pub fn update_leader_gauge(&self) {
        metrics::gauge!(crate::metrics::LEADER).set(f64::from(u8::from(self.is_leader())));
    }

    /// Transfers leadership to another voter if this node leads. Call this before a planned stop. A failure
    /// or timeout is only logged, because the other nodes then elect a leader themselves.
    pub async fn hand_over(&self) {
        if !self.leadership().borrow().is_me {
            return;
        }

        if let Err(error) = self.membership().hand_over(None).await {
            tracing::info!(%error, "failed to hand over leadership before stopping");
        }
    }

    /// Gives up the leadership, because this node cannot work. No node in `unfit` is asked to take over.
    ///
    /// # Errors
    /// Fails if no voter took over. The others may still elect a leader.
    pub async fn step_down(&self, unfit: &BTreeSet<NodeId>) -> Result<(), MembersError> {
        self.membership().step_down(unfit).await
    }

    /// Waits until this node learns that it was removed from its cluster. The process must then exit;
    /// restarting it does not help.
    pub async fn removed(&self) -> RemovalNotice {
        let mut removed = self.membership().removed.subscribe();
        match removed.wait_for(Option::is_some).await.map(|removed| removed.clone()) {
            Ok(Some(removed)) => removed,
            // The store was shut down, so no answer will come.
            _ => std::future::pending().await,
        }
    }
}
