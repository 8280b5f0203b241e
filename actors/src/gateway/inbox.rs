//! The only actor that other nodes can reach. It receives encoded requests and replies with encoded outcomes.
//! Peers find it through a ractor process group, not by name.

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
            Err(outcome) => {
                send_reply(reply, &outcome);
                return Ok(());
            }
        };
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
    /// Decodes a request and checks its sender's ticket. Returns `Err` with the reply if the request needs no
    /// handler: it is malformed, unauthenticated, or an introduction.
    fn decode_and_authenticate(&self, bytes: &[u8]) -> Result<Request, Outcome> {
        let inner = &self.gateway.inner;
        let TicketedRequest { ticket, request } =
            envelope::decode(bytes).map_err(|error| Err(Rejection::Malformed { why: error.to_string() }))?;
        if let Request::Introduce { from, ticket } = request {
            inner.tickets.store_received(from, ticket);
            return Err(Ok(Answer::Done));
        }
        if let Some(node) = request.claimed_sender() {
            let state = inner.replica.state();
            let name = state.nodes.get(&node).map(|node| &node.name);
            // An unknown node passes this check, because the handler refuses it.
            if name.is_some_and(|name| !inner.tickets.belongs_to(ticket, name.as_str())) {
                if ticket != NO_TICKET {
                    inner.tickets.count_refusal();
                    tracing::warn!(%node, "refused a request sent on behalf of another node");
                }
                return Err(Err(Rejection::NotIntroduced));
            }
        }
        Ok(request)
    }
}

fn send_reply(reply: RpcReplyPort<Vec<u8>>, outcome: &Outcome) {
    match envelope::encode(outcome) {
        // An error means that the caller has stopped waiting.
        Ok(bytes) => drop(reply.send(bytes)),
        Err(error) => tracing::error!(%error, "failed to encode an answer"),
    }
}
