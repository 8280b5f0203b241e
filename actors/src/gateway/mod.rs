//! Sends typed requests between nodes, with timeouts, explicit refusals, and limits on size and on requests
//! in flight.
//!
//! [`Gateway::call`] sends a request over one of the [`sessions`] to the [`inbox`] of the other node, which
//! passes it to that node's [`Handler`]. The request is in an [`envelope`], with one of the [`tickets`] that
//! prove who has sent it.
//!
//! A *link* is a TLS connection between two nodes, and a *session* is what the library ractor_cluster runs on
//! a link. A *process group* is ractor's term for a named set of actors, and has nothing to do with the
//! operating system. Sessions tell other nodes about the members of such groups. Each inbox joins a group
//! named after its node, and callers find it there.
//!
//! This is the only module that uses ractor_cluster. Its sessions run over links that `transport` has
//! accepted or dialled, so every session has a verified certificate. ractor_cluster's own plaintext listener
//! cannot be switched off. It is bound to the loopback address, and every session that arrives there is
//! killed before it can send anything.

pub(crate) mod envelope;
mod inbox;
mod sessions;
mod tickets;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use domain::{BootId, NodeId, NodeName};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use ractor::{ActorId, pg, rpc};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use transport::{Dialer, Link};

pub use envelope::{
    Answer, GrantedLease, LeaseAnswer, MAX_ENVELOPE_BYTES, Outcome, Rejection, Request, WorkerHeartbeat,
};

use crate::replica::SharedReplica;
use crate::supervisor::Child;
use envelope::TicketedRequest;
use inbox::InboxMessage;
use sessions::{SessionId, SessionTable};
use tickets::Tickets;

/// Answers requests from other nodes and from this one.
pub type Handler = Arc<dyn Fn(Request) -> BoxFuture<'static, Outcome> + Send + Sync>;

/// This node's identity, and the timeouts and limits for its requests.
#[derive(Debug, Clone)]
pub struct Options {
    pub me: NodeId,
    /// The name in this node's certificate.
    pub name: NodeName,
    /// Identifies this start of the process.
    pub boot: BootId,
    /// A request that is not answered within this time fails.
    pub call_timeout: Duration,
    /// Interval between pings on each session.
    pub ping_every: Duration,
    /// A session is closed after more than this many missed pings.
    pub misses: u32,
    pub dial_timeout: Duration,
    /// Maximum requests in flight to one peer.
    pub in_flight: usize,
}

impl Options {
    /// Returns options with the default timeouts and limits.
    #[must_use]
    pub fn new(me: NodeId, name: NodeName, boot: BootId) -> Self {
        Self {
            me,
            name,
            boot,
            call_timeout: Duration::from_secs(5),
            ping_every: Duration::from_secs(1),
            misses: 3,
            dial_timeout: Duration::from_secs(5),
            in_flight: 64,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The node is not in the replicated state.
    #[error("unknown node {0}")]
    UnknownNode(NodeId),
    /// There is no connection to the node. The request was not sent.
    #[error("no session with node {0}")]
    NoSession(NodeId),
    /// The limit of in-flight requests to the node is reached. The request was not sent.
    #[error("too many requests in flight to node {0}")]
    InFlight(NodeId),
    /// No answer arrived in time. The node may still have carried out the request.
    #[error("node {node} did not answer within {timeout:?}")]
    TimedOut { node: NodeId, timeout: Duration },
    /// The connection broke. The node may still have carried out the request.
    #[error("lost the session with node {0}")]
    Broken(NodeId),
    /// The request could not be encoded, or the answer could not be decoded.
    #[error("invalid message to or from node {node}: {why}")]
    Envelope { node: NodeId, why: String },
    /// The node refused the request and did not carry it out.
    #[error("node {node} refused the request: {rejection}")]
    Rejected { node: NodeId, rejection: Rejection },
}

/// Sends requests to any node, including this one. Clones share their sessions and limits.
#[derive(Clone)]
pub struct Gateway {
    inner: Arc<Inner>,
}

impl std::fmt::Debug for Gateway {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gateway").field("options", &self.inner.options).finish_non_exhaustive()
    }
}

struct Inner {
    options: Options,
    replica: SharedReplica,
    handler: Handler,
    sessions: SessionTable,
    /// Limits the requests in flight to each node.
    in_flight: Mutex<HashMap<NodeId, Arc<Semaphore>>>,
    tickets: Tickets,
}

/// The gateway's access to the cluster port, for outgoing and incoming links.
#[derive(Debug)]
pub struct PeerLinks {
    pub dialer: Dialer,
    /// Links that other nodes opened for the `Actors` protocol.
    pub incoming: mpsc::Receiver<Link>,
}

impl Gateway {
    /// Creates a gateway and the supervised task that manages its sessions. Without `links`, there is no such
    /// task, and every answer has to come from `handler`.
    #[must_use]
    pub fn new(
        options: Options,
        replica: SharedReplica,
        handler: Handler,
        links: Option<PeerLinks>,
    ) -> (Self, Option<Child>) {
        let inner = Inner {
            options,
            replica,
            handler,
            sessions: SessionTable::default(),
            in_flight: Mutex::default(),
            tickets: Tickets::default(),
        };
        let gateway = Self { inner: Arc::new(inner) };

        let child = links.map(|links| sessions::child(gateway.clone(), links));
        (gateway, child)
    }

    /// Sends a request to a node and waits for the answer, up to the call timeout.
    ///
    /// # Errors
    /// Any [`CallError`]. After `TimedOut` or `Broken` the node may have carried out the request, so requests
    /// must be idempotent.
    pub async fn call(&self, node: NodeId, request: Request) -> Result<Answer, CallError> {
        let timeout = self.inner.options.call_timeout;
        let me = self.inner.options.me;

        // A worker (a node that only runs jobs) has no sessions. Its own handler passes every request on to
        // the peer that the worker is linked to.
        let is_for_own_handler = node == me || self.inner.replica.state().is_worker(me);
        let outcome = if is_for_own_handler {
            let work = (self.inner.handler)(request);
            tokio::time::timeout(timeout, work).await.map_err(|_| CallError::TimedOut { node, timeout })?
        } else {
            self.call_remote(node, &request).await?
        };
        outcome.map_err(|rejection| CallError::Rejected { node, rejection })
    }

    async fn call_remote(&self, node: NodeId, request: &Request) -> Result<Outcome, CallError> {
        let state = self.inner.replica.state();
        let record = state.nodes.get(&node).ok_or(CallError::UnknownNode(node))?;
        let session = self.inner.sessions.find(record.name.as_str(), record.boot);
        let session = session.ok_or(CallError::NoSession(node))?;
        let _permit = self.reserve_request(node)?;

        let group = inbox_group(record.name.as_str(), record.boot);
        let timeout = self.inner.options.call_timeout;
        let ticketed =
            TicketedRequest { ticket: self.inner.tickets.ticket_for(node), request: request.clone() };
        match call_inbox(&group, session, &ticketed, timeout).await {
            Ok(outcome) => Ok(outcome),
            Err(InboxCallError::NoInbox) => Err(CallError::NoSession(node)),
            Err(InboxCallError::TimedOut) => Err(CallError::TimedOut { node, timeout }),
            Err(InboxCallError::Broken) => Err(CallError::Broken(node)),
            Err(InboxCallError::Envelope(error)) => Err(CallError::Envelope { node, why: error.to_string() }),
        }
    }

    /// Counts a request as in flight to `node`, until the permit is dropped.
    fn reserve_request(&self, node: NodeId) -> Result<OwnedSemaphorePermit, CallError> {
        let mut limits = self.inner.in_flight.lock();
        let limit =
            limits.entry(node).or_insert_with(|| Arc::new(Semaphore::new(self.inner.options.in_flight)));
        Arc::clone(limit).try_acquire_owned().map_err(|_| CallError::InFlight(node))
    }

    /// Returns the peer that a worker is linked to. None if the node is no worker.
    pub(crate) fn peer_of(&self, worker: NodeId) -> Option<NodeId> {
        self.inner.replica.state().peer_of(worker)
    }

    /// Returns how many sessions and requests were refused because the peer claimed to be a different node
    /// than its certificate names.
    #[must_use]
    pub fn refused(&self) -> u64 {
        self.inner.tickets.refused()
    }

    /// Returns the names of the nodes that have an established session with this node.
    #[must_use]
    pub fn peers_up(&self) -> Vec<String> {
        self.inner.sessions.names()
    }
}

/// Returns the name of the process group that contains a node's inbox. The name includes the boot id, so that
/// no request goes to an earlier process of the node.
fn inbox_group(name: &str, boot: BootId) -> String {
    format!("troupe.inbox.{name}.{:016x}", boot.0)
}

enum InboxCallError {
    /// The session leads to no member of the group.
    NoInbox,
    TimedOut,
    Broken,
    Envelope(envelope::EnvelopeError),
}

/// Sends a request to the inbox in `group` that is reached through `session`. Other members of the group are
/// ignored: any node can put an actor into any group, and only the session proves which node the actor is on.
async fn call_inbox(
    group: &str,
    session: SessionId,
    ticketed: &TicketedRequest,
    timeout: Duration,
) -> Result<Outcome, InboxCallError> {
    // ractor_cluster calls a session's id `node_id`.
    let is_behind_session = |id: ActorId| matches!(id, ActorId::Remote { node_id, .. } if node_id == session);
    let members = pg::get_members(&group.to_owned());
    let inbox = members.into_iter().find(|member| is_behind_session(member.get_id()));
    let inbox = inbox.ok_or(InboxCallError::NoInbox)?;

    let bytes = envelope::encode(ticketed).map_err(InboxCallError::Envelope)?;
    let call = rpc::call(&inbox, |reply| InboxMessage::Call(bytes, reply), Some(timeout));
    // ractor's own timeout covers the remote side. This outer timeout covers a stuck session.
    let called = tokio::time::timeout(timeout, call).await.map_err(|_| InboxCallError::TimedOut)?;

    match called {
        Ok(rpc::CallResult::Success(answer)) => envelope::decode(&answer).map_err(InboxCallError::Envelope),
        Ok(rpc::CallResult::Timeout) => Err(InboxCallError::TimedOut),
        Ok(rpc::CallResult::SenderError) | Err(_) => Err(InboxCallError::Broken),
    }
}
