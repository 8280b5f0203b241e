//! The record of a delivery, and the keys that keep a repeated request from counting twice.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{DeliveryId, Event, Fence, LogIndex, NodeId, RepoId, RunId, SinceFormat, Timestamp, TokenId};

/// The delivery id of an event that Troupe has found itself, and that no webhook has brought, begins with this text.
pub const RECOVERED_PUSH: &str = "feed-";

/// Returns whether the key of a delivery, `SOURCE:ID`, has an id that begins with [`RECOVERED_PUSH`].
#[must_use]
pub fn is_recovered_delivery(key: &str) -> bool {
    key.split_once(':').is_some_and(|(_, id)| id.starts_with(RECOVERED_PUSH))
}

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
        /// The log index of the entry that assigned the delivery to the node.
        fence: Fence,
        since: Timestamp,
    },
    /// The expansion has finished, possibly without creating any run.
    Expanded {
        runs: Arc<[RunId]>,
        /// Why no run was created. Empty if there are runs.
        reason: Arc<str>,
    },
}

impl DeliveryState {
    /// Returns the name used in the API and in errors. Clients depend on these names.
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
    /// Log index of the entry that accepted the delivery. A repository's runs are ordered by this index. 0
    /// for deliveries accepted under release 0.1.
    pub accepted: SinceFormat<2, LogIndex>,
    /// The API token that requested the delivery, if a person started it.
    pub by: SinceFormat<2, Option<TokenId>>,
    /// Whether the old cluster may have built it before a restore or a recovery.
    pub may_repeat: SinceFormat<5, bool>,
}

/// The `only_path` of a delivery that reads the triggers of the default branch and starts no run. No workflow
/// has this path.
pub const ONLY_TRIGGERS: &str = "(triggers)";

/// Ends the first part of the reason of a delivery that waits for the server of an action.
const ACTION_WAIT_END: &str = ", the server of an action";
const GIT_WAIT_END: &str = ", the git server";

/// Returns a reason for a retry that [`Delivery::server_wait`] recognises.
#[must_use]
pub fn git_wait_reason(server: &str) -> String {
    format!("waiting for {server}{GIT_WAIT_END}: it does not answer")
}

/// Returns a reason for a retry that [`Delivery::action_wait`] recognises.
#[must_use]
pub fn action_wait_reason(server: &str, details: &str) -> String {
    format!("waiting for {server}{ACTION_WAIT_END}: {details}")
}

impl Delivery {
    /// Says for which server the next try waits. Leaves out the details, which do not belong on the forge.
    #[must_use]
    pub fn server_wait(&self) -> Option<&str> {
        let DeliveryState::Pending { reason, .. } = &self.state else { return None };
        let (summary, _) = reason.split_once(": ")?;
        [ACTION_WAIT_END, GIT_WAIT_END].iter().any(|end| summary.ends_with(end)).then_some(summary)
    }

    /// Like [`Self::server_wait`], only for the server of an action.
    #[must_use]
    pub fn action_wait(&self) -> Option<&str> {
        self.server_wait().filter(|summary| summary.ends_with(ACTION_WAIT_END))
    }

    /// Returns false for a delivery that only reads the triggers, unless it stands for the push of a job.
    #[must_use]
    pub fn announces_commit(&self) -> bool {
        announces_commit(&self.event, &self.only_path)
    }

    /// Returns whether the delivery belongs in its ref's history.
    #[must_use]
    pub fn moves_ref(&self) -> bool {
        self.event.moves_ref() && self.announces_commit()
    }
}

/// Like [`Delivery::announces_commit`], for a delivery that is not accepted yet.
#[must_use]
pub fn announces_commit(event: &Event, only_path: &str) -> bool {
    only_path.is_empty() || only_path == ONLY_TRIGGERS && !event.sender.is_empty()
}

/// What a stored delivery key or idempotency key points to.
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
    /// SHA-256 of the request. Reusing the key for a different request is a conflict.
    pub digest: [u8; 32],
    /// When the key was stored.
    pub at: Timestamp,
}
