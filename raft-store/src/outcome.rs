//! The result types of a proposal. Each error says whether the command may still have been committed.

use domain::{LogIndex, Release, Reply};

/// Why a proposal was not confirmed as committed. Sent to workers, so variants are only appended.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize, thiserror::Error)]
pub enum ProposeError {
    /// Certainly not committed: no leader was found in time. Try again later.
    #[error("timed out looking for a leader; nothing was changed, try again")]
    Unavailable,
    /// May or may not be committed: the connection to the leader was lost.
    #[error("lost the leader during the change; it may or may not have been made")]
    Unknown,
    /// Certainly not committed: the encoded command exceeds the size limit.
    #[error("command too large: {size} bytes, the limit is {limit}")]
    TooLarge { size: usize, limit: usize },
    /// Certainly not committed: the leader's disk is nearly full.
    #[error("not enough disk space on the leader (raft.min_free_mib); nothing was changed")]
    NoSpace,
    /// Certainly not committed: a node of the cluster runs a release that does not know the command.
    #[error(
        "this needs release {needed} on every node, and the cluster is at {release}; upgrade all nodes, then try again"
    )]
    NotYet {
        /// The first release that supports the command.
        needed: Release,
        /// The release that the cluster has agreed on.
        release: Release,
    },
    #[error("this node is shutting down")]
    Stopped,
    /// Certainly not committed: the sender is not authorised to propose the command.
    #[error("the leader refused this: {why}")]
    Denied { why: String },
}

/// A command that is in the log and has been applied by the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// The state machine's reply. It may be a refusal, although the entry is committed.
    pub reply: Reply,
    /// The log index at which the command was committed.
    pub index: LogIndex,
}

impl Committed {
    /// Returns the reply, or an error if the state machine refused the command.
    pub fn accepted(self) -> Result<Reply, domain::Refusal> {
        match self.reply {
            Reply::Refused(refusal) => Err(refusal),
            reply => Ok(reply),
        }
    }
}
