//! Ends a delivery before it has runs.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::later::Later;
use super::{Answer, Applying, clipped, not_found, wrong_state};
use crate::{Authority, DeliveryId, DeliveryState, Release, Reply, Right};

/// Ends a delivery without runs. What a node still reports about its expansion is refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelDelivery {
    pub delivery: DeliveryId,
    /// Who cancels it.
    pub sender: String,
}

impl Later for CancelDelivery {
    fn since(&self) -> Release {
        Release::THIRD
    }

    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        let id = self.delivery;
        let delivery = applying.state.deliveries.get(&id).ok_or_else(|| not_found("delivery", id))?.clone();
        match &delivery.state {
            DeliveryState::Pending { .. } | DeliveryState::Expanding { .. } => {
                let reason = clipped(&format!("cancelled by {}", self.sender));
                applying.end_delivery(id, &delivery, Arc::new([]), reason);
            }
            // Perhaps the same command, sent again after its answer was lost.
            DeliveryState::Expanded { runs, .. } if runs.is_empty() => {}
            DeliveryState::Expanded { .. } => {
                return Err(wrong_state(format!("delivery {id}"), "expanded into runs", "cancelling it"));
            }
        }
        Ok(Reply::Done)
    }
}
