//! Members of the cluster as the API shows them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::NodeStorageView;
use super::names::NODE_ID;

/// Role of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum MemberRole {
    /// Leads the cluster, and votes.
    Leader,
    /// Votes.
    Voter,
    /// Receives the log but does not vote.
    Learner,
    /// Was accepted with a join token, but the leader has not added it to Raft yet.
    Admitted,
}

impl MemberRole {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Voter => "voter",
            Self::Learner => "learner",
            Self::Admitted => "admitted",
        }
    }
}

/// A member of the cluster.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct MemberView {
    /// ID of the member.
    #[schemars(extend("pattern" = NODE_ID))]
    pub id: String,
    /// Name of the member.
    pub name: String,
    /// Address of its cluster port, `host:port`.
    pub cluster_addr: String,
    /// Role of the member.
    pub role: MemberRole,
    /// True if the member is being removed. It stays until the other members form a safe majority.
    pub leaving: bool,
    /// Number of log entries that the member lacks; null if no leader reports it.
    pub behind: Option<u64>,
    /// Milliseconds since the leader last heard from the member; null if no leader reports it.
    pub silent_ms: Option<u64>,
}

/// Answer to removing a member.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct MemberRemoved {
    /// ID of the member. It is never used again.
    #[schemars(extend("pattern" = NODE_ID))]
    pub removed: String,
    /// Name that the member had. Another node can use it now.
    pub name: String,
    /// Data that depended on the member when it was removed.
    pub storage: NodeStorageView,
}

/// A request to transfer leadership.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferLeader {
    /// Name or ID of a voter. If omitted, the leader chooses a sound voter that keeps up.
    #[serde(default)]
    pub to: Option<String>,
}

/// The member that leads now.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Leads")]
pub struct NewLeader {
    /// ID of the leader.
    #[schemars(extend("pattern" = NODE_ID))]
    pub leader: String,
    /// Name of the leader.
    pub name: String,
}
