//! Records of join tokens, admitted nodes and removed nodes.

use serde::{Deserialize, Serialize};

use crate::{LogIndex, NodeId, NodeName, SinceFormat, Timestamp, WorkerGrant};

/// A token that lets one node join, or any number of workers if it is reusable. Only its holder knows the secret.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct JoinToken {
    /// What the token is for, as its creator described it.
    pub name: String,
    /// SHA-256 of the secret (256 random bits, so a plain hash is enough).
    pub hash: [u8; 32],
    pub created_at: Timestamp,
    pub expires_at: Timestamp,
    /// None until a node has joined with the token.
    pub used: Option<JoinUse>,
    /// None if the token admits a peer.
    pub worker: SinceFormat<3, Option<WorkerGrant>>,
    /// The workers that somebody has removed from the pool of a reusable token. It does not admit them again.
    pub removed_workers: SinceFormat<4, Vec<NodeName>>,
}

/// Records which node used a join token, and when.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct JoinUse {
    pub node: NodeId,
    /// SHA-256 of the node's certificate request. Resending the same request counts as the same use, so an
    /// interrupted join can be retried. Only the holder of the request's private key gains anything from
    /// that.
    pub request: [u8; 32],
    pub at: Timestamp,
}

/// A node that was admitted with a join token.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Admission {
    pub name: NodeName,
    /// The node's cluster address when it joined. Superseded by the address that the node registers.
    pub cluster_addr: String,
    /// SHA-256 of the certificate request that may be signed for the node.
    pub request: [u8; 32],
    pub at: Timestamp,
}

/// A node that was removed. Its id is never used again.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RemovedNode {
    /// The node's former name. Another node may have it by now.
    pub name: NodeName,
    pub at: Timestamp,
    /// Index of the entry that removed the node.
    pub index: LogIndex,
    /// The node's pool, for the statements of its last jobs. Empty before release 0.4.
    pub pool: SinceFormat<4, String>,
}
