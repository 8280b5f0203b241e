//! Implements openraft's network over cluster links. Each openraft client has its own connection, so that
//! snapshots and large appends do not delay heartbeats.

mod acknowledged;

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::connection::{CallError, Connection, Connector, unexpected, with_timeout};
use crate::metrics::{HEARTBEAT_SECONDS, REPLICATE_SECONDS};
use crate::quarantine::Quarantine;
use crate::snapshot::SnapshotFile;
use crate::types::{NodeAddress, TypeConfig};
use crate::wire::{AppendAnswer, Request, Response};
use acknowledged::AcknowledgedEntry;

/// Creates openraft's clients for the other nodes.
#[derive(Debug)]
pub struct Network {
    connector: Connector,
    quarantine: Quarantine,
    /// See [`Network::losses`].
    losses: Arc<AtomicU64>,
    peers: BTreeMap<u64, Arc<Peer>>,
}

/// The state that all openraft clients for one target node share.
#[derive(Debug)]
struct Peer {
    address: NodeAddress,
    /// The connection for all vote requests to this node. Openraft creates a new client for each vote, and
    /// its timeout (two fifths of the election timeout) may be too short to open a new link.
    votes: Mutex<Connection>,
    acknowledged: AcknowledgedEntry,
}

impl Network {
    pub fn new(connector: Connector, quarantine: Quarantine) -> Self {
        Self { connector, quarantine, losses: Arc::default(), peers: BTreeMap::new() }
    }

    /// Returns the shared counter of times that a member had lost entries after acknowledging them.
    pub(crate) fn losses(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.losses)
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &NodeAddress) -> Client {
        // A node that has moved gets a new `Peer`, because the vote connection goes to the old address.
        let connection = || Connection::new(self.connector.clone(), target, node.clone());
        let peer = match self.peers.get(&target) {
            Some(peer) if peer.address == *node => Arc::clone(peer),
            _ => Arc::new(Peer {
                address: node.clone(),
                votes: Mutex::new(connection()),
                acknowledged: AcknowledgedEntry::new(node.clone(), self.losses()),
            }),
        };

        self.peers.insert(target, Arc::clone(&peer));
        Client { replication: connection(), peer, quarantine: self.quarantine.clone() }
    }
}

/// Sends openraft's requests to one node.
#[derive(Debug)]
pub struct Client {
    replication: Connection,
    peer: Arc<Peer>,
    quarantine: Quarantine,
}

fn unreachable(error: &io::Error) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::new(error))
}

/// Unwraps the expected response variant. Any other response or error is reported as an unreachable node.
macro_rules! expect_response {
    ($result:expr, $answer:path) => {
        match $result {
            Ok($answer(response)) => Ok(response),
            Ok(other) => Err(unreachable(&unexpected(other))),
            Err(error) => Err(unreachable(&error)),
        }
    };
}

impl Client {
    /// Sends a vote or a pre-vote request, as `into_request` chooses.
    async fn ask_for_vote(
        &self,
        rpc: VoteRequest<TypeConfig>,
        into_request: fn(VoteRequest<TypeConfig>) -> Request,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        // This node is the candidate. It must not be elected if it knows that its log lacks entries, or may
        // lack them because it is in quarantine after a loss of data.
        if !self.quarantine.may_elect(rpc.last_log_id) {
            return Err(unreachable(&io::Error::other("this node lacks entries, so it asks for no votes")));
        }

        let ask = async {
            self.peer.votes.lock().await.call_and_keep_link(&into_request(rpc), option.hard_ttl()).await
        };
        // Openraft never cancels a vote request. Without this timeout, the requests of past elections would
        // queue up for a silent node.
        expect_response!(with_timeout(option.hard_ttl(), ask).await, Response::Vote)
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let since = Instant::now();
        let is_heartbeat = rpc.entries.is_empty();
        // Note what the member has acknowledged so far, to find out from its answer whether it has lost
        // entries.
        let sent = self.peer.acknowledged.on_send(&rpc);
        let previous = rpc.prev_log_id;

        let request = Request::Append(rpc);
        let interval = option.hard_ttl();
        let result = if is_heartbeat {
            self.replication.call_and_keep_link(&request, interval).await
        } else {
            self.replication.send_entries(&request, interval).await
        };

        let answer = expect_response!(result, Response::Append)?;
        self.peer.acknowledged.on_response(&sent, &answer);

        // Record heartbeats separately: they carry no entries, so their latency excludes the disk.
        let name = if is_heartbeat { HEARTBEAT_SECONDS } else { REPLICATE_SECONDS };
        metrics::histogram!(name).record(since.elapsed());

        Ok(match answer {
            AppendAnswer::Success => Ok(sent.last),
            AppendAnswer::PartialSuccess(last) => Ok(last),
            AppendAnswer::Conflict => {
                // Only a request with a previous entry can conflict.
                let log_id = previous.ok_or_else(|| unreachable(&unexpected(Response::Append(answer))))?;
                Err(AppendError::Conflict { log_id, hint: None })
            }
            AppendAnswer::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_for_vote(rpc, Request::Vote, option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_for_vote(rpc, Request::PreVote, option).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let result = self.replication.call(&Request::TransferLeader(request), option.hard_ttl()).await;
        expect_response!(result.map_err(CallError::into_io), Response::TransferLeader)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let failed = |error: io::Error| StreamingError::Network(NetworkError::new(&error));
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.replication.send_snapshot(vote, snapshot, option.hard_ttl()) => match sent.map_err(failed)? {
                Response::Snapshot(response) => Ok(response),
                other => Err(failed(unexpected(other))),
            },
        }
    }
}
