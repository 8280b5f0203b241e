//! Cancels a delivery that has not been expanded into runs yet.

use std::sync::Arc;

use domain::{
    Coverage, DeliveryId, DeliveryState, ExpansionSummary, Reply, Right, Subject, not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, truncate_reason};
use crate::Authority;

/// Finishes a delivery without creating runs. Later results from the node that is expanding it are refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelDelivery {
    pub delivery: DeliveryId,
    /// The person who cancels the delivery. Appears in the delivery's `reason`.
    pub sender: String,
}

impl ApplyCommand for CancelDelivery {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::Delivery(self.delivery))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let id = self.delivery;
        let delivery = context.state.deliveries.get(&id).ok_or_else(|| not_found("delivery", id))?.clone();
        match &delivery.state {
            DeliveryState::Pending { .. } | DeliveryState::Expanding { .. } => {
                let reason = truncate_reason(&format!("cancelled by {}", self.sender));
                context.add_to_verdict(
                    &delivery,
                    &delivery.event,
                    ExpansionSummary::new(Coverage::Cancelled),
                );
                context.end_delivery(id, &delivery, Arc::new([]), reason);
            }
            // Succeed, because this may be a retry of the same command after a lost reply.
            DeliveryState::Expanded { runs, .. } if runs.is_empty() => {}
            DeliveryState::Expanded { .. } => {
                return Err(wrong_state(format!("delivery {id}"), "expanded into runs", "cancelling it"));
            }
        }
        Ok(Reply::Done)
    }
}
