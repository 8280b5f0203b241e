//! Who may propose a command: a node that speaks for itself, only the leader, or a person with a right.

use crate::{DeliveryId, NodeId, Right};

/// Who may propose a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Authority {
    /// This node, about itself.
    Node(NodeId),
    /// The node that expands this delivery.
    Expander(DeliveryId),
    /// Any member. It has verified the request itself, or the command does no harm.
    Member,
    /// A member that received the secret of the join token with this hash.
    JoinToken([u8; 32]),
    /// Only the leader. Never accepted from another node.
    Leader,
    /// A person whose token has at least this right.
    Person(Right),
}
