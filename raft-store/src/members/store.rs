//! The public functions of the store that concern members.

use domain::NodeId;

use super::{Ask, Member, MembersError, Removed, Told};
use crate::store::Store;

impl Store {
    /// The leader, unless this node has lost contact with it, or leads and has lost its majority. Raft itself
    /// names the last leader until another one is elected.
    #[must_use]
    pub fn live_leader(&self) -> Option<NodeId> {
        let leader = self.leadership().borrow().leader.as_ref().map(|(id, _)| NodeId(*id));
        // The only voter needs nobody's answer.
        let members = self.membership();
        leader.filter(|_| !members.is_cut_off() || self.status().voters == [NodeId(members.id())])
    }

    /// All members as the leader knows them. Without a leader, as this node knows them.
    pub async fn members(&self) -> Vec<Member> {
        let leadership = self.leadership().borrow().clone();
        match self.membership().ask_leader(leadership, Ask::List, None).await {
            Ok(Told::Members(members)) => members,
            _ => self.membership().list(false),
        }
    }

    /// Removes a member forever, if the others are a safe majority without it. The removal is committed when
    /// this returns. Soon after, the node stops voting and leaves the membership.
    ///
    /// # Errors
    /// [`MembersError::Refused`] says what to do first.
    pub async fn remove_member(&self, node: NodeId) -> Result<(), MembersError> {
        self.membership().ask_for_change(Ask::Remove(node), None).await.map(drop)
    }

    /// Hands leadership over to this voter, or to the one with the most complete log. Returns the new leader.
    pub async fn transfer_leader(&self, to: Option<NodeId>) -> Result<NodeId, MembersError> {
        match self.membership().ask_for_change(Ask::TransferLeader(to), None).await? {
            Told::Leader(leader) => Ok(leader),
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
    pub async fn removed(&self) -> Removed {
        let mut removed = self.membership().removed.subscribe();
        match removed.wait_for(Option::is_some).await.map(|removed| removed.clone()) {
            Ok(Some(removed)) => removed,
            // The store was shut down, so no answer will come.
            _ => std::future::pending().await,
        }
    }
}
