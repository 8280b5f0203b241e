//! The record of a delivery, and the keys that keep a repeated request from counting twice.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{DeliveryId, Event, Fence, LogIndex, NodeId, RepoId, RunId, SinceFormat, Timestamp, TokenId};

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DeliveryState {
    /// Waits to be given to a node for expansion.
    Pending {
        /// Earliest time of the next try.
        not_before: Timestamp,
        /// Why the last try failed. Empty before the first try.
        reason: Arc<str>,
    },
    Expanding {
        node: NodeId,
        /// The fence of this try.
        fence: Fence,
        since: Timestamp,
    },
    /// The expansion is done. It may have led to no runs.
    Expanded {
        runs: Arc<[RunId]>,
        /// Why there are no runs. Empty if there are some.
        reason: Arc<str>,
    },
}

impl DeliveryState {
    /// The name used in the API and in errors. The set of names is part of the API.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Pending { .. } => "pending",
            Self::Expanding { .. } => "expanding",
            Self::Expanded { .. } => "expanded",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Delivery {
    pub repo: RepoId,
    pub event: Arc<Event>,
    /// For a dispatch, run only the workflow at this path. Otherwise empty.
    pub only_path: Arc<str>,
    pub accepted_at: Timestamp,
    /// Number of tries to expand the delivery so far.
    pub tries: u16,
    pub state: DeliveryState,
    /// Index of the entry that accepted the delivery. The runs of a repository follow this order. 0 for
    /// deliveries of the first release.
    pub accepted: SinceFormat<2, LogIndex>,
    /// The API token of the person who asked for it, if someone did.
    pub by: SinceFormat<2, Option<TokenId>>,
}

/// What a remembered key identifies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeyTarget {
    /// A delivery, found by the forge's delivery id or by its body.
    Delivery(DeliveryId),
    /// A run, found by its `Idempotency-Key`.
    Run(RunId),
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyRecord {
    pub target: KeyTarget,
    /// SHA-256 of the request. The same key with another request is a conflict.
    pub digest: [u8; 32],
    /// When the key was stored.
    pub at: Timestamp,
}
