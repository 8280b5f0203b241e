//! The public functions of the store that concern members.

use domain::NodeId;

use super::{Member, MembersError, MembersReply, MembersRequest, RemovalNotice, Role};
use crate::store::Store;

impl Store {
    /// The leader, unless this node has lost contact with it, or it has lost its majority. Raft itself names the last
    /// leader until another one is elected.
    #[must_use]
    pub fn live_leader(&self) -> Option<NodeId> {
        let members = self.membership();
        let leader = {
            let leadership = members.leadership.borrow();
            let leader = leadership.leader.as_ref().map(|(id, _)| NodeId(*id));
            leader.filter(|_| {
                leadership.is_me || members.observations().powerless_term != Some(leadership.term)
            })
        };
        // The only voter needs nobody's answer.
        leader.filter(|_| !members.is_cut_off() || self.status().voters == [NodeId(members.id())])
    }

    /// Names the term whose leader says that it has no majority, or None. Such a leader still sends heartbeats, so the
    /// followers that it reaches cannot tell by themselves.
    pub fn set_quorumless_term(&self, term: Option<u64>) {
        self.membership().observations().powerless_term = term;
    }

    /// All members as the leader knows them. Without a leader, as this node knows them.
    pub async fn members(&self) -> Vec<Member> {
        let leadership = self.leadership().borrow().clone();
        if self.live_leader().is_some()
            && let Ok(MembersReply::Members(members)) =
                self.membership().ask_leader(leadership, MembersRequest::List, None).await
        {
            return members;
        }
        let mut members = self.membership().list(false);
        members.iter_mut().for_each(|member| member.role = member.role.max(Role::Voter));
        members.sort_by(|a, b| (a.role, &a.name).cmp(&(b.role, &b.name)));
        members
    }

    /// All members as this node knows them, without asking anybody. Only a leader knows who is silent or behind.
    #[must_use]
    pub fn known_members(&self) -> Vec<Member> {
        self.membership().list(self.is_leader())
    }

    /// Why a member runs, but refuses the links of this node.
    #[must_use]
    pub fn refusal_by(&self, node: NodeId) -> Option<String> {
        self.membership().caller.addresses.refusal(node.0)
    }

    /// After this long without contact, a node counts as cut off.
    #[must_use]
    pub fn silent_after(&self) -> std::time::Duration {
        self.membership().silent_after()
    }

    /// Whether this node leads and a majority follows it.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.live_leader() == Some(NodeId(self.membership().id()))
    }

    /// Call this before metrics are read. Raft reports no change when a leader loses its majority.
    pub fn record_leadership(&self) {
        metrics::gauge!(crate::metrics::LEADER).set(f64::from(u8::from(self.is_leader())));
    }

    /// Removes a member forever, if the others are a safe majority without it. The removal is committed when
    /// this returns. Soon after, the node stops voting and leaves the membership.
    ///
    /// # Errors
    /// [`MembersError::Refused`] says what to do first.
    pub async fn remove_member(&self, node: NodeId) -> Result<(), MembersError> {
        self.membership().request_change(MembersRequest::Remove(node), None).await.map(drop)
    }

    /// Hands leadership over to this voter, or to the one with the most complete log. Returns the new leader.
    pub async fn transfer_leader(&self, to: Option<NodeId>) -> Result<NodeId, MembersError> {
        match self.membership().request_change(MembersRequest::TransferLeader(to), None).await? {
            MembersReply::Leader(leader) => Ok(leader),
            _ => Err(MembersError::Unknown),
        }
    }

    /// Call this before a planned stop. If this node leads and another voter is reachable, that voter leads
    /// when this returns. The wait is limited; if the hand-over fails, the others elect a leader by
    /// themselves.
    pub async fn hand_over(&self) {
        if !self.leadership().borrow().is_me {
            return;
        }
        if let Err(error) = self.membership().hand_over(None).await {
            tracing::info!(%error, "failed to hand over leadership before stopping");
        }
    }

    /// Resolves when this node knows that it was removed from its cluster. The process must stop then, and
    /// starting it again does not help.
    pub async fn removed(&self) -> RemovalNotice {
        let mut removed = self.membership().removed.subscribe();
        match removed.wait_for(Option::is_some).await.map(|removed| removed.clone()) {
            Ok(Some(removed)) => removed,
            // The store was shut down, so no answer will come.
            _ => std::future::pending().await,
        }
    }
}
