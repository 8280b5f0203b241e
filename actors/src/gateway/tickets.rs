//! Proves who sent a request, with a secret that this node gave only to the peer with that certificate.
//!
//! Every session has a verified certificate, but ractor_cluster delivers requests without saying over which
//! session they came. So each node gives each peer a ticket over that peer's own session, and the peer
//! includes it in every request. A member may send a false ticket in another node's name. Requests with it
//! are refused, and the next ping brings the right one.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use domain::NodeId;
use metrics::counter;
use transport::PeerName;

use crate::metrics::GATEWAY_REFUSED;

/// A secret between two nodes.
pub(super) type Ticket = u128;

/// Sent by a node that has no ticket yet.
pub(super) const NO_TICKET: Ticket = 0;

#[derive(Default)]
pub(super) struct Tickets {
    /// Tickets that this node gave to peers. They are valid as long as its process runs.
    issued: Mutex<HashMap<PeerName, Ticket>>,
    /// Tickets that peers gave to this node.
    received: Mutex<HashMap<NodeId, Ticket>>,
    refused: AtomicU64,
}

impl Tickets {
    /// The peer's ticket for this node. Send it only over that peer's own session.
    pub(super) fn issue(&self, peer: &PeerName) -> Ticket {
        let mut issued = self.issued.lock().unwrap_or_else(PoisonError::into_inner);
        *issued.entry(peer.clone()).or_insert_with(|| rand::random::<Ticket>().max(NO_TICKET + 1))
    }

    /// Stores this node's ticket for the node `at`.
    pub(super) fn store_received(&self, at: NodeId, ticket: Ticket) {
        self.received.lock().unwrap_or_else(PoisonError::into_inner).insert(at, ticket);
    }

    /// The ticket to include in requests to a node.
    pub(super) fn ticket_for(&self, to: NodeId) -> Ticket {
        let received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        received.get(&to).copied().unwrap_or(NO_TICKET)
    }

    /// Whether this is the ticket of the peer with this name.
    pub(super) fn belongs_to(&self, ticket: Ticket, name: &str) -> bool {
        let issued = self.issued.lock().unwrap_or_else(PoisonError::into_inner);
        issued.iter().any(|(peer, issued_ticket)| peer.as_str() == name && *issued_ticket == ticket)
    }

    /// Counts a peer that claimed to be another node.
    pub(super) fn count_refusal(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
        counter!(GATEWAY_REFUSED).increment(1);
    }

    pub(super) fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }
}
