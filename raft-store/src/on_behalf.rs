//! Changes the store on behalf of a user with a token. The leader verifies the token again.

use domain::NodeId;
use state_machine::Command;

use crate::authorization::Bearer;
use crate::members::{MembersError, MembersReply, MembersRequest};
use crate::outcome::{Committed, ProposeError};
use crate::store::Store;

/// A store handle that sends a user's token with every change.
#[derive(Clone, Copy)]
pub struct AuthorizedStore<'a> {
    store: &'a Store,
    bearer: &'a Bearer,
}

impl Store {
    #[must_use]
    pub fn on_behalf_of<'a>(&'a self, bearer: &'a Bearer) -> AuthorizedStore<'a> {
        AuthorizedStore { store: self, bearer }
    }
}

impl AuthorizedStore<'_> {
    /// Like [`Store::propose`]. Fails with [`ProposeError::Denied`] when the leader finds that the token does
    /// not allow the command.
    pub async fn propose(&self, command: Command) -> Result<Committed, ProposeError> {
        self.store.propose_as(Some(self.bearer.clone()), command).await
    }

    /// Removes a member permanently. The removal is committed when this function returns. Soon after, the
    /// node stops voting and leaves Raft's membership. The token must have the admin right.
    ///
    /// # Errors
    /// Fails with [`MembersError::Refused`] if the remaining voters would lack a quorum. The message says
    /// what to do first.
    pub async fn remove_member(&self, node: NodeId) -> Result<(), MembersError> {
        self.request_change(MembersRequest::Remove(node)).await.map(drop)
    }

    /// Transfers leadership to `to`, or by default to the voter with the most complete log. Returns the new
    /// leader. The token must have the admin right.
    pub async fn transfer_leader(&self, to: Option<NodeId>) -> Result<NodeId, MembersError> {
        match self.request_change(MembersRequest::TransferLeader(to)).await? {
            MembersReply::Leader(leader) => Ok(leader),
            _ => Err(MembersError::Unknown),
        }
    }

    async fn request_change(&self, request: MembersRequest) -> Result<MembersReply, MembersError> {
        self.store.membership().request_change(request, Some(self.bearer)).await
    }
}
