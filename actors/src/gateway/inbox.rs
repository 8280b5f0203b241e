//! The only actor that other nodes can reach. It receives encoded requests and replies with encoded outcomes.
//! Peers find it through a ractor process group (a named set of actors), not by its own name.
//!
//! A *ticket* is a secret that this node gives to a peer in an *introduction*. The peer includes it in its
//! requests, to prove who has sent them.

use std::sync::Arc;

use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster::RactorClusterMessage;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::Gateway;
use super::envelope::{self, Answer, Outcome, Rejection, Request, TicketedRequest};
use super::tickets::NO_TICKET;

#[derive(RactorClusterMessage)]
pub(super) enum InboxMessage {
    #[rpc]
    Call(Vec<u8>, RpcReplyPort<Vec<u8>>),
}

pub(super) struct Inbox {
    pub gateway: Gateway,
    /// Limits how many requests are handled concurrently, across all peers.
    pub limit: Arc<Semaphore>,
}

pub(super) struct InboxState {
    /// Each request is handled in a task of its own.
    tracker: TaskTracker,
    stop: CancellationToken,
}

impl Actor for Inbox {
    type Msg = InboxMessage;
    type State = InboxState;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<InboxMessage>, (): ()) -> Result<InboxState, ActorProcessingErr> {
        Ok(InboxState { tracker: TaskTracker::new(), stop: CancellationToken::new() })
    }

    async fn handle(
        &self,
        _: ActorRef<InboxMessage>,
        InboxMessage::Call(bytes, reply): InboxMessage,
        state: &mut InboxState,
    ) -> Result<(), ActorProcessingErr> {
        let Ok(permit) = Arc::clone(&self.limit).try_acquire_owned() else {
            send_reply(reply, &Err(Rejection::Busy));
            return Ok(());
        };
        let request = match self.decode_and_authenticate(&bytes) {
            Ok(request) => request,
            Err(rejection) => {
                send_reply(reply, &Err(rejection));
                return Ok(());
            }
        };

        // An introduction is for the gateway itself.
        if let Request::Introduce { from, ticket } = request {
            self.gateway.inner.tickets.store_received(from, ticket);
            send_reply(reply, &Ok(Answer::Done));
            return Ok(());
        }

        let work = (self.gateway.inner.handler)(request);
        let stop = state.stop.clone();
        state.tracker.spawn(async move {
            let outcome = stop.run_until_cancelled(work).await.unwrap_or(Err(Rejection::Unavailable));
            send_reply(reply, &outcome);
            drop(permit);
        });
        Ok(())
    }

    async fn post_stop(
        &self,
        _: ActorRef<InboxMessage>,
        state: &mut InboxState,
    ) -> Result<(), ActorProcessingErr> {
        state.stop.cancel();
        state.tracker.close();
        state.tracker.wait().await;
        Ok(())
    }
}

impl Inbox {
    /// Decodes a request. If the request speaks for a node, checks that it has that node's ticket.
    fn decode_and_authenticate(&self, bytes: &[u8]) -> Result<Request, Rejection> {
        let TicketedRequest { ticket, request } =
            envelope::decode(bytes).map_err(|error| Rejection::Malformed { why: error.to_string() })?;
        let Some(node) = request.claimed_sender() else { return Ok(request) };

        let state = self.gateway.inner.replica.state();
        // An unknown node passes this check, because the handler refuses it.
        let Some(record) = state.nodes.get(&node) else { return Ok(request) };
        let tickets = &self.gateway.inner.tickets;
        if tickets.belongs_to(ticket, record.name.as_str()) {
            return Ok(request);
        }

        // A sender without a ticket is no impostor, only early: it has not received the introduction from
        // this node yet.
        if ticket != NO_TICKET {
            tickets.count_refusal();
            tracing::warn!(%node, "refused a request sent on behalf of another node");
        }
        Err(Rejection::NotIntroduced)
    }
}

fn send_reply(reply: RpcReplyPort<Vec<u8>>, outcome: &Outcome) {
    match envelope::encode(outcome) {
        // An error means that the caller has stopped waiting.
        Ok(bytes) => drop(reply.send(bytes)),
        Err(error) => tracing::error!(%error, "failed to encode an answer"),
    }
}
