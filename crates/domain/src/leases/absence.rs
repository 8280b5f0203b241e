//! Why the leader gives no jobs to a node that is not lost.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::NodeId;

/// Travels between nodes. Append-only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Unavailability {
    Silent,
    /// It cannot work, has no usable lease, or the cluster does not know its traits.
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
