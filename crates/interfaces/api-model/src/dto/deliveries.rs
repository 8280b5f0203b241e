//! Deliveries as the API shows them.

use cluster_state::ClusterState;
use domain::{Delivery, DeliveryId, DeliveryState};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::{DELIVERY_STATES, EVENTS, ULID};

/// Answer to a webhook, a dispatch or an event. One webhook can lead to several deliveries.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Accepted")]
pub struct DeliveryReceipt {
    /// ID of the (first) delivery; null if no run follows.
    #[schemars(extend("pattern" = ULID))]
    pub delivery: Option<String>,
    /// True if every delivery was already accepted before.
    pub duplicate: bool,
    /// Why the webhook, or a part of it, starts no run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// IDs of the other deliveries: a push to several refs leads to one for each ref.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(inner(regex(pattern = ULID)))]
    pub more: Vec<String>,
}

/// A delivery: an accepted webhook, dispatch or event.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeliveryView {
    /// ID of the delivery.
    #[schemars(extend("pattern" = ULID))]
    pub id: String,
    /// Name of the repository; null if it was removed.
    pub repo: Option<String>,
    /// Kind of the event.
    #[serde(default)]
    #[schemars(extend("enum" = EVENTS))]
    pub event: String,
    /// Ref that the event names; empty if it concerns the default branch.
    pub git_ref: String,
    /// The commit that the event names. Empty if it names none.
    pub commit: String,
    /// State: `pending`, `expanding` or `expanded`.
    #[schemars(extend("enum" = DELIVERY_STATES))]
    pub state: String,
    /// Why the delivery is waiting after a failure, or why it starts no run.
    pub reason: String,
    /// Number of times that the cluster has tried to create the runs.
    pub tries: u16,
    /// IDs of the runs that were created.
    #[schemars(inner(regex(pattern = ULID)))]
    pub runs: Vec<String>,
    /// Time when the delivery was committed.
    pub accepted_at: u64,
    /// If Troupe has made the delivery to store a snapshot for a base branch, what it runs: `setup`. Earlier releases also had `job`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub warm_up: Option<String>,
}

/// Answer to the cancellation of a delivery.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeliveryCancelled {
    /// ID of the delivery.
    #[schemars(extend("pattern" = ULID))]
    pub cancelled: String,
}

impl DeliveryView {
    #[must_use]
    pub fn from_state(state: &ClusterState, id: DeliveryId, delivery: &Delivery) -> Self {
        let (reason, runs) = match &delivery.state {
            DeliveryState::Pending { reason, .. } => (reason.to_string(), Vec::new()),
            DeliveryState::Expanding { .. } => Default::default(),
            DeliveryState::Expanded { runs, reason } => {
                (reason.to_string(), runs.iter().map(ToString::to_string).collect())
            }
        };
        Self {
            id: id.to_string(),
            repo: state.repos.get(&delivery.repo).map(|repo| repo.name.to_string()),
            event: delivery.event.kind.as_str().to_owned(),
            git_ref: delivery.event.git_ref.clone(),
            commit: delivery.event.commit.clone(),
            state: delivery.state.as_str().to_owned(),
            reason,
            tries: delivery.tries,
            runs,
            warm_up: delivery.event.warm_up_work().map(|work| work.as_str().to_owned()),
            accepted_at: delivery.accepted_at.0,
        }
    }
}
