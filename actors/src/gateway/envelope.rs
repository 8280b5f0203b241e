//! The messages between nodes and their encoding. Every request has one reply, which may be a refusal.

use domain::{AttemptId, BootId, DeliveryId, Fence, HeldAttempt, NodeId, UnavailableNodes};
use serde::{Deserialize, Serialize};

use crate::checkup::Checkup;

/// Maximum size of an encoded request or reply in bytes. Anything larger uses the bulk link.
pub const MAX_ENVELOPE_BYTES: usize = 256 * 1024;

/// A request to another node. Append-only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Checks that the node answers.
    Ping,
    /// To a runner supervisor: start this attempt. Idempotent.
    StartAttempt { attempt: AttemptId, fence: Fence },
    /// To a runner supervisor: cancel this attempt. Idempotent.
    CancelAttempt { attempt: AttemptId, fence: Fence },
    /// To a runner supervisor: expand this delivery. Idempotent.
    StartExpansion { delivery: DeliveryId, fence: Fence },
    /// To the leader: this node is live and holds these attempts.
    Heartbeat {
        node: NodeId,
        boot: BootId,
        /// Attempts that have a runner on the node.
        holdings: Vec<HeldAttempt>,
        /// Free slots: attempts that the node could start in addition. 0 while it has no usable lease.
        slots: u16,
    },
    /// Checks that the node answers, and gives it its ticket.
    Introduce {
        /// The node that sends this.
        from: NodeId,
        /// The secret that the receiver must include in its own requests to the sender.
        ticket: u128,
    },
    /// To the leader: which nodes get no jobs now? Release 0.1 refuses this as malformed.
    Absences,
    /// Asks a node for its condition. Releases before 0.3 refuse this as malformed.
    Checkup,
}

impl Request {
    /// The node on whose behalf the request speaks. For other requests the sender does not matter, because
    /// they are checked against the state.
    pub(super) fn claimed_sender(&self) -> Option<NodeId> {
        match self {
            Self::Heartbeat { node, .. } => Some(*node),
            Self::Ping
            | Self::StartAttempt { .. }
            | Self::CancelAttempt { .. }
            | Self::StartExpansion { .. }
            | Self::Introduce { .. }
            | Self::Absences
            | Self::Checkup => None,
        }
    }
}

/// A request with the ticket of its sender.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TicketedRequest {
    /// The ticket that the receiver gave to the sender.
    pub ticket: u128,
    pub request: Request,
}

/// The answer to a request that was carried out. Append-only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// Done, started, or already so.
    Done,
    /// A lease. It counts from when the request was sent, not from when this answer arrived.
    Lease {
        granted_millis: u64,
        /// The leader's term.
        term: u64,
        /// The leader's clock: microseconds since its queue of this term started.
        clock_micros: u64,
    },
    Absences(UnavailableNodes),
    Checkup(Box<Checkup>),
}

/// Why a request was refused. Append-only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// Only the leader can do this, and this node does not lead.
    #[error("this node does not lead")]
    NotLeader,
    /// The node has restarted since it registered, or is lost. It must register first.
    #[error("the node must register again")]
    NotRegistered,
    #[error("too many requests are in progress")]
    Busy,
    #[error("failed to decode the request: {why}")]
    Malformed { why: String },
    /// The actor that would handle the request is not running.
    #[error("the node is starting or stopping")]
    Unavailable,
    /// The request speaks for a node other than the sender, or the sender does not have its ticket yet.
    #[error("the sender has not proved that it is the node it speaks for")]
    NotIntroduced,
}

pub type Outcome = Result<Answer, Rejection>;

/// Encodes a message, within the size limit.
pub(super) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, String> {
    let bytes = codec::encode(value).map_err(|e| e.to_string())?;
    if bytes.len() > MAX_ENVELOPE_BYTES {
        return Err(format!("{} bytes, the limit is {MAX_ENVELOPE_BYTES}", bytes.len()));
    }
    Ok(bytes)
}

/// Decodes a message, within the size limit.
pub(super) fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    codec::decode(bytes, MAX_ENVELOPE_BYTES).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_envelope_over_the_cap_is_neither_sent_nor_read() {
        assert!(encode(&vec![1u8; MAX_ENVELOPE_BYTES + 1]).is_err());
        assert!(decode::<Vec<u8>>(&vec![1u8; MAX_ENVELOPE_BYTES + 1]).is_err());
        assert_eq!(encode(&Request::Ping).and_then(|bytes| decode(&bytes)), Ok(Request::Ping));
    }
}
