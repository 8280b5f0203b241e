//! The requests about members that nodes send each other, and the replies.

use std::time::Duration;

use domain::NodeId;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum MembersRequest {
    List,
    /// Remove a member forever.
    Remove(NodeId),
    /// Hand over leadership to this node, or to the voter with the most complete log.
    TransferLeader(Option<NodeId>),
    /// Ask whether the sender is a member, and report its current address.
    Standing {
        cluster_addr: String,
    },
    /// Sign a certificate for an admitted node, if possible.
    Sign {
        node: NodeId,
        csr_pem: String,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum MembersReply {
    Members(Vec<Member>),
    Done,
    /// The new leader.
    Leader(NodeId),
    Standing(MembershipStatus),
    Failed(MembersError),
    /// The node's certificate and those of the CA, in PEM.
    Signed {
        certificate: String,
        ca: String,
    },
}

/// The status of a node, as reported by the member it asked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MembershipStatus {
    Member,
    /// Not known to this member, perhaps not yet.
    Unknown,
    /// Removed. Holds the name it had.
    Removed(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: NodeId,
    pub name: String,
    /// The address of its cluster port, as `host:port`.
    pub cluster_addr: String,
    pub role: Role,
    /// The member was removed. It leaves once the remaining members are a safe majority without it.
    pub leaving: bool,
    /// The number of log entries it lacks. Only the leader knows.
    pub behind: Option<u64>,
    /// How long the leader has not heard from it. Only the leader knows.
    pub silent: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Role {
    Leader,
    Voter,
    /// Receives the whole log but does not vote.
    Learner,
    /// Admitted with a token, but not yet added by the leader.
    Admitted,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum MembersError {
    /// The change was certainly not made.
    #[error("timed out looking for a leader; nothing was changed, try again")]
    Unavailable,
    /// The change may or may not have been made.
    #[error("lost the leader during the change; it may or may not have been made")]
    Unknown,
    #[error("no member has the id {node}")]
    NotFound { node: NodeId },
    /// The request is harmful or makes no sense.
    #[error("{what}: {why}")]
    Refused {
        /// What was refused.
        what: String,
        /// The reason, and what to do.
        why: String,
    },
}
