//! The messages between nodes and their encoding. Every request has one reply, which may be a refusal.
//!
//! A *boot* id identifies one start of a node's process. A *fence* is the index of the log entry that gave an
//! attempt or a delivery to a node.

use attempt::shells::{InputResult, ShellInput};
use cluster_state::UnavailableNodes;
use domain::{AttemptId, BootId, DeliveryId, Fence, HeldAttempt, NodeId, ShellId};
use serde::{Deserialize, Serialize};

use crate::checkup::Checkup;

/// Maximum size of an encoded request or reply in bytes. Anything larger uses the bulk link.
pub const MAX_ENVELOPE_BYTES: usize = 256 * 1024;

/// A request to another node. Variants may only be appended, because their order is part of the encoding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Checks that the node answers.
    Ping,
    /// Tells the node's runner supervisor to start an attempt. Idempotent.
    StartAttempt { attempt: AttemptId, fence: Fence },
    /// Tells the node's runner supervisor to cancel an attempt. Idempotent.
    CancelAttempt { attempt: AttemptId, fence: Fence },
    /// Tells the node's runner supervisor to turn a delivery into runs. Idempotent.
    StartExpansion { delivery: DeliveryId, fence: Fence },
    /// Tells the leader that the sender is alive and which attempts it has.
    Heartbeat {
        node: NodeId,
        boot: BootId,
        /// Attempts that have a runner on the node.
        holdings: Vec<HeldAttempt>,
        /// How many more attempts the node could start. 0 while the node has no usable lease.
        slots: u16,
    },
    /// Pings the receiver and gives it a ticket: a secret with which it proves its identity to the sender.
    Introduce {
        /// The sender.
        from: NodeId,
        /// The secret that the receiver must include in its own requests to the sender.
        ticket: u128,
    },
    /// Asks the leader which nodes currently get no jobs.
    Absences,
    /// Asks a node for its health report.
    Checkup,
    /// Passes input to a shell on the node. Idempotent.
    WriteToShell { id: ShellId, input: ShellInput },
    /// Passes the heartbeats of the sender's workers on to the leader.
    WorkerHeartbeats(Vec<(NodeId, WorkerHeartbeat)>),
    /// Like `WriteToShell`, for a worker that is linked to the receiver.
    WriteToWorkerShell { worker: NodeId, id: ShellId, input: ShellInput },
    /// Pings the processes that are linked to the receiver as this worker, other than the one with the boot
    /// id `except`.
    PingWorker { worker: NodeId, except: BootId },
}

/// See [`Request::Heartbeat`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerHeartbeat {
    pub boot: BootId,
    pub holdings: Vec<HeldAttempt>,
    pub slots: u16,
}

/// The leader's answer to a heartbeat. The lease starts when the heartbeat was sent, not when this answer
/// arrives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantedLease {
    pub granted_millis: u64,
    /// The leader's term.
    pub term: u64,
    /// The leader's clock, in microseconds since the leader started its job queue for this term.
    pub clock_micros: u64,
}

pub type LeaseAnswer = Result<GrantedLease, Rejection>;

impl Request {
    /// Returns the node that the request claims to come from. None for requests whose sender does not matter,
    /// because they are checked against the replicated state.
    pub(super) fn claimed_sender(&self) -> Option<NodeId> {
        match self {
            Self::Heartbeat { node, .. } => Some(*node),
            Self::Ping
            | Self::StartAttempt { .. }
            | Self::CancelAttempt { .. }
            | Self::StartExpansion { .. }
            | Self::Introduce { .. }
            | Self::Absences
            | Self::Checkup
            | Self::WriteToShell { .. }
            | Self::WorkerHeartbeats(_)
            | Self::WriteToWorkerShell { .. }
            | Self::PingWorker { .. } => None,
        }
    }
}

/// A request together with the secret that identifies its sender.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TicketedRequest {
    /// The ticket that the receiver gave to the sender.
    pub ticket: u128,
    pub request: Request,
}

/// The answer to a successful request. Variants may only be appended, to keep the encoding stable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The request was carried out or started, or nothing was left to do.
    Done,
    Lease(GrantedLease),
    /// The nodes that currently get no jobs, with the reasons.
    Absences(UnavailableNodes),
    Checkup(Box<Checkup>),
    ShellInput(InputResult),
    /// One for each heartbeat, in the same order.
    WorkerLeases(Vec<LeaseAnswer>),
    /// The address of a process that has answered [`Request::PingWorker`].
    WorkerAddress(Option<String>),
}

/// Why a request was refused. Variants may only be appended, to keep the encoding stable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// Only the leader can handle the request, and the receiver is not the leader.
    #[error("this node does not lead")]
    NotLeader,
    /// The sender has restarted since it registered, or was declared lost. It must register again.
    #[error("the node must register again")]
    NotRegistered,
    #[error("too many requests are in progress")]
    Busy,
    #[error("failed to decode the request: {why}")]
    Malformed { why: String },
    /// The actor that would handle the request is not running.
    #[error("the node is starting or stopping")]
    Unavailable,
    /// The request claims to come from another node, or the sender has not received its ticket yet.
    #[error("the sender has not proved that it is the node it speaks for")]
    NotIntroduced,
}

/// The reply to a [`Request`].
pub type Outcome = Result<Answer, Rejection>;

#[derive(Debug, thiserror::Error)]
pub enum EnvelopeError {
    #[error(transparent)]
    Codec(#[from] codec::Error),
    #[error("{bytes} bytes, the limit is {MAX_ENVELOPE_BYTES}")]
    TooLarge { bytes: usize },
}

/// Encodes a message. Fails if the result exceeds the size limit.
pub fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, EnvelopeError> {
    let bytes = codec::encode(value)?;
    if bytes.len() > MAX_ENVELOPE_BYTES {
        return Err(EnvelopeError::TooLarge { bytes: bytes.len() });
    }
    Ok(bytes)
}

/// Decodes a message. Fails if it is malformed or exceeds the size limit.
pub fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, EnvelopeError> {
    Ok(codec::decode(bytes, MAX_ENVELOPE_BYTES)?)
}
