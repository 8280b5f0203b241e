//! The membership requests and replies that nodes send each other. Variants and fields are encoded by
//! position, so their order must not change.

use std::time::Duration;

use domain::NodeId;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum MembersRequest {
    List,
    /// Remove a member permanently.
    Remove(NodeId),
    /// Transfer leadership to the given node, or by default to the voter with the most complete log.
    TransferLeader(Option<NodeId>),
    /// Ask whether the sender is still a member, and announce the sender's current address.
    Standing {
        cluster_addr: String,
    },
    /// Sign an admitted node's certificate. Fails unless the receiver has the CA's key.
    Sign {
        node: NodeId,
        csr_pem: String,
    },
    /// Confirm that the sender has received [`MembershipStatus::Copy`]. Only then does the receiver report
    /// the copy to operators. The `Standing` request alone does not prove that two processes run, because it
    /// may have come late from a process that has ended since.
    ConfirmCopy,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum MembersReply {
    Members(Vec<Member>),
    Done,
    /// The node that leads after a leadership transfer.
    Leader(NodeId),
    Standing(MembershipStatus),
    Failed(MembersError),
    /// The node's certificate and the CA's certificates, in PEM format.
    Signed {
        certificate: String,
        ca: String,
    },
}

/// The answer to a node that asks whether it is still a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembershipStatus {
    Member,
    /// The answering member does not know the node, perhaps because its own log is behind.
    Unknown,
    /// The node was removed. Holds the node's former name.
    Removed(String),
    /// Another process already runs as the asking node, so the asker must end. Holds that other process's
    /// address. Only sent to a caller whose greeting has a boot id, which tells a node's processes apart.
    Copy(String),
}

/// One member in the list of members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: NodeId,
    pub name: String,
    /// The address of the member's cluster port, as `host:port`.
    pub cluster_addr: String,
    pub role: Role,
    /// The member's removal is committed. It stays listed until the others form a safe majority without it.
    pub leaving: bool,
    /// How many log entries the member lags behind. Set only when the leader built the list.
    pub behind: Option<u64>,
    /// The time since the leader last heard from the member. Set only when the leader built the list.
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
    /// No leader was reached, and nothing was changed.
    #[error("timed out looking for a leader; nothing was changed, try again")]
    Unavailable,
    /// The change may or may not have been made.
    #[error("lost the leader during the change; it may or may not have been made")]
    Unknown,
    #[error("no member has the id {node}")]
    NotFound { node: NodeId },
    /// The request is invalid, or would endanger the cluster.
    #[error("{what}: {why}")]
    Refused {
        /// The operation that failed, such as "cannot hand over leadership".
        what: String,
        /// The reason, and what to do.
        why: String,
    },
}
