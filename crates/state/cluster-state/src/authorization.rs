//! Finds out who sends a command, and whether their token has a right.

use std::sync::Arc;

use domain::{Capability, DeliveryId, DeliveryState, NodeId, Right, Role, Subject, TokenId};

use crate::ClusterState;

/// Who sends a command to the leader. Created by [`ClusterState::requester`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Requester {
    pub member: Option<NodeId>,
    pub secret: Option<[u8; 32]>,
    pub token: Option<TokenId>,
}

/// Why a command is not accepted into the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    #[error("only a member of the cluster may propose this")]
    NoMember,
    #[error("node {0} was removed from this cluster")]
    Removed(NodeId),
    #[error("a node reports and registers in its own name alone; this is about node {0}")]
    OfAnother(NodeId),
    #[error("the delivery {0} was given to another node")]
    GivenToAnother(DeliveryId),
    #[error("only the leader decides this; it is not accepted from another node")]
    LeaderOnly,
    #[error("this needs a token with the right {}, and none was sent", .0.as_str())]
    NoToken(Right),
    #[error("the secret of the join token was not sent")]
    NoJoinToken,
    #[error("the token is unknown: it was revoked or has expired")]
    UnknownToken,
    #[error("the token has the right {}, and this needs {}", .has.as_str(), .needed.as_str())]
    Beyond { has: Right, needed: Right },
    #[error("the token is limited to some repositories, and does not cover this")]
    OutsideGrant,
    #[error(
        "the token is limited to some repositories; ad hoc jobs need a token that was created with --ad-hoc"
    )]
    NoAdHocJobs,
    #[error("this needs the role {}", .0.as_str())]
    NoRole(Role),
    #[error("the sign-in with {0} has ended; sign in again on the web page")]
    SignInExpired(Arc<str>),
    #[error("you are in none of the organisations or groups that may sign in with {0}")]
    NotAdmitted(Arc<str>),
}

impl ClusterState {
    /// Identifies the sender of a command. `member` is None for a sender outside the cluster. `secret` is the
    /// SHA-256 of the token secret that came with the command.
    #[must_use]
    pub fn requester(&self, member: Option<NodeId>, secret: Option<[u8; 32]>) -> Requester {
        let token = secret.and_then(|hash| self.find_token(&hash)).map(|(token, _)| token);
        Requester { member, secret, token }
    }

    /// Returns whether an entry may name the token of the person who has asked for it.
    #[must_use]
    pub fn records_tokens(&self) -> bool {
        self.release.has(Capability::ForwardedTokens)
    }

    /// Checks that the token exists, has not expired by the replicated time, and has the needed right for
    /// the subject.
    pub fn token_allows(&self, token: TokenId, needed: Right, subject: Subject) -> Result<(), Denial> {
        self.allows(&self.permissions(token, self.now)?, needed, subject)
    }

    /// Returns false if no node is expanding the delivery. Such a command is left to the fence check in
    /// `apply`.
    pub fn is_assigned_elsewhere(&self, delivery: DeliveryId, member: NodeId) -> bool {
        let state = self.deliveries.get(&delivery).map(|delivery| &delivery.state);
        matches!(state, Some(DeliveryState::Expanding { node, .. }) if *node != member)
    }
}
