//! Authenticates requests with tickets: random secrets that this node issues, one for each peer.
//!
//! Every session has a verified certificate, but `ractor_cluster` does not say which session a request came
//! from. So each node sends each peer a ticket over that peer's session, and the peer includes the ticket in
//! every request. A member could hand out a false ticket in another node's name. Requests with a false ticket
//! are refused, and the next ping delivers the right one.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use domain::NodeId;
use metrics::counter;
use parking_lot::Mutex;
use transport::PeerName;

use crate::metrics::GATEWAY_REFUSED;

/// A random secret that one node issues to another, to recognize that node's requests.
pub(super) type Ticket = u128;

/// Sent by a node that has no ticket yet.
pub(super) const NO_TICKET: Ticket = 0;

#[derive(Default)]
pub(super) struct Tickets {
    /// Tickets that this node issued to peers. They stay valid until this process ends.
    issued: Mutex<HashMap<PeerName, Ticket>>,
    /// Tickets that peers gave to this node.
    received: Mutex<HashMap<NodeId, Ticket>>,
    /// See [`Self::count_refusal`].
    refused: AtomicU64,
}

impl Tickets {
    /// Returns the secret that `peer` must include in its requests to this node, creating it on first use.
    /// Send it only over that peer's own session.
    pub(super) fn issue(&self, peer: &PeerName) -> Ticket {
        let mut issued = self.issued.lock();
        // A random number could happen to be `NO_TICKET`.
        *issued.entry(peer.clone()).or_insert_with(|| rand::random::<Ticket>().max(NO_TICKET + 1))
    }

    /// Stores the ticket that the node `issuer` gave to this node.
    pub(super) fn store_received(&self, issuer: NodeId, ticket: Ticket) {
        self.received.lock().insert(issuer, ticket);
    }

    /// Returns the ticket that authenticates this node's requests to `receiver`.
    pub(super) fn ticket_for(&self, receiver: NodeId) -> Ticket {
        let received = self.received.lock();
        received.get(&receiver).copied().unwrap_or(NO_TICKET)
    }

    /// Returns whether this node issued `ticket` to the peer called `name`.
    pub(super) fn belongs_to(&self, ticket: Ticket, name: &str) -> bool {
        let issued = self.issued.lock();
        issued.iter().any(|(peer, issued_ticket)| peer.as_str() == name && *issued_ticket == ticket)
    }

    /// Counts a session or request that was refused because the peer claimed to be another node.
    pub(super) fn count_refusal(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
        counter!(GATEWAY_REFUSED).increment(1);
    }

    pub(super) fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }
}
