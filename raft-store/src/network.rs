//! Implements openraft's network over cluster links. Each openraft client has its own connection, so that
//! snapshots and large appends do not delay heartbeats.
//!
//! Openraft counts an answer however late it comes, and leaves it to the network to give a request up. So the
//! limits here are much longer than the ones that openraft suggests.

mod acknowledged;

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::connection::{CallError, Connection, Connector, unexpected};
use crate::metrics::{HEARTBEAT_SECONDS, REPLICATE_SECONDS};
use crate::quarantine::Quarantine;
use crate::snapshot::SnapshotFile;
use crate::types::{NodeAddress, TypeConfig};
use crate::wire::{AppendAnswer, Request, Response};
use acknowledged::AcknowledgedEntry;

/// The first timeout for an append of entries. It doubles while a member's disk needs longer to sync.
const MIN_APPEND_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest timeout for a request that the member answers only after a sync.
const MAX_SYNC_TIMEOUT: Duration = Duration::from_secs(16);

/// One open connection to each voter, for the next vote, hand-over or first heartbeat. Openraft creates a new
/// client for each of these, and a new link takes three more round trips. Clones share the connections.
#[derive(Debug, Clone, Default)]
pub(crate) struct SpareConnections(Arc<Mutex<BTreeMap<u64, Connection>>>);

impl SpareConnections {
    pub(crate) fn put(&self, target: u64, connection: Connection) {
        self.0.lock().insert(target, connection);
    }

    pub(crate) fn retain(&self, is_needed: impl Fn(u64) -> bool) {
        self.0.lock().retain(|target, _| is_needed(*target));
    }

    fn take(&self, target: u64) -> Option<Connection> {
        self.0.lock().remove(&target)
    }
}

/// Creates openraft's clients for the other nodes.
#[derive(Debug)]
pub struct Network {
    connector: Connector,
    quarantine: Quarantine,
    /// See [`Network::losses`].
    losses: Arc<AtomicU64>,
    /// See [`Network::mute_switch`].
    is_muted: Arc<AtomicBool>,
    spares: SpareConnections,
    peers: BTreeMap<u64, Arc<Peer>>,
}

/// The state that all openraft clients for one target node share.
#[derive(Debug)]
struct Peer {
    address: NodeAddress,
    acknowledged: AcknowledgedEntry,
}

impl Network {
    pub fn new(connector: Connector, quarantine: Quarantine) -> Self {
        Self {
            connector,
            quarantine,
            losses: Arc::default(),
            is_muted: Arc::default(),
            spares: SpareConnections::default(),
            peers: BTreeMap::new(),
        }
    }

    /// Returns the shared counter of times that a member had lost entries after acknowledging them.
    pub(crate) fn losses(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.losses)
    }

    pub(crate) fn spares(&self) -> SpareConnections {
        self.spares.clone()
    }

    /// Returns the switch that stops all heartbeats and entries of this node, so that the others elect a leader.
    pub(crate) fn mute_switch(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_muted)
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &NodeAddress) -> Client {
        let peer = match self.peers.get(&target) {
            Some(peer) if peer.address == *node => Arc::clone(peer),
            _ => Arc::new(Peer {
                address: node.clone(),
                acknowledged: AcknowledgedEntry::new(node.clone(), self.losses()),
            }),
        };

        self.peers.insert(target, Arc::clone(&peer));
        Client {
            connector: self.connector.clone(),
            target,
            replication: None,
            append_timeout: MIN_APPEND_TIMEOUT,
            max_entries: usize::MAX,
            peer,
            quarantine: self.quarantine.clone(),
            is_muted: self.mute_switch(),
            spares: self.spares(),
        }
    }
}

/// Sends openraft's requests to one node.
#[derive(Debug)]
pub struct Client {
    connector: Connector,
    target: u64,
    /// None until the client first sends a heartbeat, entries or a snapshot.
    replication: Option<Connection>,
    append_timeout: Duration,
    /// The most entries of one append. A proxy takes a whole append at once, and so hides the progress of a slow link.
    max_entries: usize,
    peer: Arc<Peer>,
    quarantine: Quarantine,
    is_muted: Arc<AtomicBool>,
    spares: SpareConnections,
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
            Err(error) => Err(unreachable(&error.into_io())),
        }
    };
}

impl Client {
    /// Sends a vote or a pre-vote request, as `into_request` chooses.
    async fn ask_for_vote(
        &self,
        rpc: VoteRequest<TypeConfig>,
        into_request: fn(VoteRequest<TypeConfig>) -> Request,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        // This node is the candidate. It must not be elected if it knows that its log lacks entries, or may
        // lack them because it is in quarantine after a loss of data.
        if !self.quarantine.may_elect(rpc.last_log_id) {
            return Err(unreachable(&io::Error::other("this node lacks entries, so it asks for no votes")));
        }

        expect_response!(self.call_on_spare(&into_request(rpc)).await, Response::Vote)
    }

    fn spare_or_new(&self) -> Connection {
        let new = || Connection::new(self.connector.clone(), self.target, self.peer.address.clone());
        self.spares.take(self.target).unwrap_or_else(new)
    }

    fn replication(&mut self) -> &mut Connection {
        let connection = self.replication.take().unwrap_or_else(|| self.spare_or_new());
        self.replication.insert(connection)
    }

    async fn call_on_spare(&self, request: &Request) -> Result<Response, CallError> {
        let mut connection = self.spare_or_new();
        let response = connection.call(request, MAX_SYNC_TIMEOUT).await?;
        self.spares.put(self.target, connection);
        Ok(response)
    }

    /// Sends entries, and adapts the timeout and the number of the next ones. A retry brings newer entries that need a sync of
    /// their own, so a fixed timeout would never get an answer from a slower disk.
    async fn send_entries(&mut self, request: &Request, count: usize) -> Result<Response, CallError> {
        let since = Instant::now();
        let limit = self.append_timeout.max(self.connector.connect_timeout);
        let answer = self.replication().send_entries(request, limit).await;

        if !matches!(answer, Err(CallError::NotSent(_))) {
            self.append_timeout = (since.elapsed() * 2).clamp(MIN_APPEND_TIMEOUT, MAX_SYNC_TIMEOUT);
        }

        self.max_entries = match &answer {
            Err(CallError::NoAnswer(_)) if since.elapsed() >= MAX_SYNC_TIMEOUT => count.div_ceil(4),
            Ok(_) if since.elapsed() < MAX_SYNC_TIMEOUT / 4 => self.max_entries.saturating_mul(2),
            _ => self.max_entries,
        };
        answer
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        mut rpc: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        if self.is_muted.load(Ordering::Relaxed) {
            return Err(unreachable(&io::Error::other("this node is giving up its leadership")));
        }

        let since = Instant::now();
        rpc.entries.truncate(self.max_entries);
        let count = rpc.entries.len();
        let is_heartbeat = count == 0;
        // Note what the member has acknowledged so far, to find out from its answer whether it has lost
        // entries.
        let sent = self.peer.acknowledged.on_send(&rpc);
        let previous = rpc.prev_log_id;

        let request = Request::Append(rpc);
        let result = if is_heartbeat {
            let limit = self.connector.connect_timeout;
            self.replication().call(&request, limit).await
        } else {
            self.send_entries(&request, count).await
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
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_for_vote(rpc, Request::Vote).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_for_vote(rpc, Request::PreVote).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        expect_response!(
            self.call_on_spare(&Request::TransferLeader(request)).await,
            Response::TransferLeader
        )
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
            sent = self.replication().send_snapshot(vote, snapshot, option.hard_ttl()) => match sent.map_err(failed)? {
                Response::Snapshot(response) => Ok(response),
                other => Err(failed(unexpected(other))),
            },
        }
    }
}
