//! Who may propose a command: a node on its own behalf, only the leader, or a person with an API token.

use domain::{DeliveryId, NodeId, Right, Subject};

/// Who may propose a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Authority {
    /// Only the named node, or any peer if that is a worker. The command reports on that node itself.
    Node(NodeId),
    /// Only the node that was assigned to expand this delivery.
    Expander(DeliveryId),
    /// Any member. Either the member has verified the request itself, or the command is harmless.
    Member,
    /// A member that was shown a join token. Holds the hash of the token's secret.
    JoinToken([u8; 32]),
    /// Only the leader. Never accepted from another node.
    Leader,
    /// A person whose token has at least this right for the subject.
    Person(Right, Subject),
}
