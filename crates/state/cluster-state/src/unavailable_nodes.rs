//! Why the leader gives no jobs to a node that is not lost.

use std::collections::BTreeMap;
use std::fmt;

use domain::NodeId;
use serde::{Deserialize, Serialize};

/// Sent between nodes, so add variants only at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Unavailability {
    Silent,
    /// The node offers fewer slots than it has. It is unfit for work, has no usable lease, or has not
    /// announced its properties.
    NoOffer,
    Resting,
}

pub type UnavailableNodes = BTreeMap<NodeId, Unavailability>;

impl fmt::Display for Unavailability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Silent => "the leader has not heard from it recently",
            Self::NoOffer => "it does not offer its slots; see `troupe health` and its log",
            Self::Resting => "it lost a job or failed to start one, and gets none for a while",
        })
    }
}
