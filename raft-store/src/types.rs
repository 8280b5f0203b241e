//! The types that openraft is instantiated with.

use std::fmt;
use std::sync::Arc;

use domain::Reply;
use openraft::impls::leader_id_std;
use serde::{Deserialize, Serialize};
use state_machine::Entry;

/// A command in the log. `Debug` and `Display` omit its content, which may hold secrets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal(Arc<Entry>);

impl Proposal {
    /// Wraps the entry in an `Arc`, so that the log cache, replication and the state machine share one copy.
    #[must_use]
    pub fn new(entry: Entry) -> Self {
        Self(Arc::new(entry))
    }

    /// Returns the command with the timestamp that the leader gave it.
    #[must_use]
    pub fn entry(&self) -> &Entry {
        &self.0
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Show only which variant of `Command` this is, as `Discriminant(N)`. Its fields may hold secrets.
        let variant = std::mem::discriminant(&*self.0.command);
        let at_millis = self.0.at.0;
        write!(f, "{variant:?} at {at_millis}")
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// What Raft's membership records about a member, besides its id.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAddress {
    /// The name in the member's certificate.
    pub name: String,
    /// The address of the member's cluster port, as `host:port`.
    pub cluster_addr: String,
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.name, self.cluster_addr)
    }
}

openraft::declare_raft_types!(
    /// The types for openraft. `D` is what a log entry carries, and `R` is what applying it returns.
    ///
    /// Uses standard Raft leader ids: at most one leader per term, so a log id is a term and an index.
    pub TypeConfig:
        D = Proposal,
        R = Reply,
        NodeId = u64,
        Node = NodeAddress,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = crate::runtime::Runtime,
);
