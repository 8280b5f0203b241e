//! The messages on a `troupe-raft` link: a greeting, then one request and its response at a time. Each
//! message is a frame `[length u32 little endian][encoded value]`.
//!
//! Variants and fields are encoded by position, so their order must not change, and new ones go at the end.
//!
//! A `SinceFormat<N, _>` field was added in format version N. In a message of an older version, it has its
//! default value.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use domain::replay::Preset;
use domain::{BootId, ClusterId, LogIndex, Release, Reply, SinceFormat, Timestamp};
use openraft::alias::{LogIdOf, SnapshotMetaOf, VoteOf};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use state_machine::Command;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_io_timeout::TimeoutStream;

use crate::authorization::{Bearer, CommandGroup};
use crate::members::{MembersReply, MembersRequest};
use crate::types::{NodeAddress, TypeConfig};

/// The maximum size of a frame, in bytes.
pub const MAX_FRAME: usize = codec::MAX_BYTES;
const LENGTH_PREFIX_BYTES: usize = size_of::<u32>();
/// A frame buffer shrinks to this capacity before reuse, so that one large frame does not pin memory.
const MAX_RETAINED_FRAME_BYTES: usize = 256 * 1024;
/// Snapshots are sent as raw frames of this size.
pub const SNAPSHOT_CHUNK_BYTES: usize = 1024 * 1024;

/// The first message of the dialling side.
#[derive(Debug, Serialize, Deserialize)]
pub struct Hello {
    /// The sender's cluster. None before it has joined one.
    pub cluster: Option<ClusterId>,
    /// The sender's node id.
    pub from: u64,
    /// The id of the node that a member wants to reach. None means the caller is a guest, which may only
    /// query the cluster's status and propose commands with a token.
    pub target: Option<u64>,
    /// The random id of the sender's process, which is new at each start. None if the sender is not a node.
    pub boot: SinceFormat<4, Option<BootId>>,
}

/// The answer to [`Hello`]. Holds the reason if the link is refused.
#[derive(Debug, Serialize, Deserialize)]
pub struct Welcome {
    pub refused: Option<String>,
    /// The receiver's node id and boot id. Only sent if the greeting had a boot id.
    pub process: SinceFormat<4, Option<(u64, BootId)>>,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    Append(#[serde(with = "crate::encoding")] AppendEntriesRequest<TypeConfig>),
    Vote(#[serde(with = "crate::encoding")] VoteRequest<TypeConfig>),
    PreVote(#[serde(with = "crate::encoding")] VoteRequest<TypeConfig>),
    TransferLeader(#[serde(with = "crate::encoding")] TransferLeaderRequest<TypeConfig>),
    /// Announces a snapshot of `bytes` bytes. The receiver replies with the offset to start from
    /// ([`Response::SnapshotFrom`]), and the data then follows in raw frames.
    Snapshot {
        #[serde(with = "crate::encoding")]
        vote: VoteOf<TypeConfig>,
        #[serde(with = "crate::encoding")]
        meta: SnapshotMetaOf<TypeConfig>,
        bytes: u64,
    },
    /// No node sends it since 0.6. It stays because variants are encoded by position.
    Propose(Vec<Arc<Command>>),
    /// Asks for the index that a linearizable read must wait for.
    ReadIndex,
    /// Asks for the node's identity and the new nodes it can reach. Used while forming a cluster.
    Probe,
    /// A membership request without a user's token.
    Members(MembersRequest),
    /// Asks for the receiver's [`RaftStatus`]. Despite its name, this is unrelated to
    /// [`MembersRequest::Standing`].
    Standing,
    /// Forwards commands to the leader, grouped by the user token that authorises them.
    ProposeFor(Vec<CommandGroup>),
    /// A membership request with the token of the user who made it.
    MembersFor(Bearer, MembersRequest),
    /// Asks what the node's clocks show.
    Clocks,
    /// Asks for the text back, to prove that a link carries large packets both ways. Since release 0.6.
    Echo(String),
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Response {
    Append(#[serde(with = "crate::encoding")] AppendAnswer),
    Vote(#[serde(with = "crate::encoding")] VoteResponse<TypeConfig>),
    TransferLeader(#[serde(with = "crate::encoding")] openraft::raft::TransferLeaderResponse<TypeConfig>),
    Snapshot(#[serde(with = "crate::encoding")] SnapshotResponse<TypeConfig>),
    ProposalResult(Vec<ProposalResult>),
    ReadIndex(Result<LogIndex, String>),
    Probe(Probe),
    /// The request failed. Holds the reason.
    Failed(String),
    Members(MembersReply),
    Standing(RaftStatus),
    /// The number of bytes of the announced snapshot that the receiver already has. The sender continues from
    /// there.
    SnapshotFrom(u64),
    /// The reply to a status query (`quarantine::status_query`) if the answering node is in quarantine, which
    /// means that its log may lack entries that it has acknowledged. Earlier releases never send that query,
    /// so they never receive this variant.
    InQuarantine(#[serde(with = "crate::encoding")] VoteResponse<TypeConfig>),
    Clocks(Clocks),
    Echo(String),
}

/// A follower's answer to an append. It leaves out the log ids that the leader knows from its request.
#[derive(Debug, Clone, Copy)]
pub enum AppendAnswer {
    Success,
    /// Only the entries up to this one were appended. No release sends this, but all can read it.
    PartialSuccess(Option<LogIdOf<TypeConfig>>),
    Conflict,
    HigherVote(VoteOf<TypeConfig>),
}

impl From<AppendResult<TypeConfig>> for AppendAnswer {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

/// What a node's two clocks show.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Clocks {
    /// The machine's own wall clock.
    pub machine: Timestamp,
    /// The cluster's time. None until the node has compared its clock.
    pub cluster: Option<Timestamp>,
}

/// The result of one forwarded command.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ProposalResult {
    Committed {
        index: LogIndex,
        reply: Reply,
    },
    /// Certainly not in the log, so the sender may retry. Usually the receiver is not the leader. This result
    /// also stands for a leader that is unreachable or not ready.
    NotLeader,
    /// May or may not be committed.
    Unknown,
    /// Certainly not in the log: the leader's disk has too little space.
    NoSpace,
    /// Certainly not in the log: the cluster's agreed release does not support the command.
    NotYet {
        /// The first release that supports the command.
        needed: Release,
        /// The release that the cluster has agreed on.
        release: Release,
    },
    /// Certainly not in the log: the sender is not authorised. Holds the reason. Only sent in reply to
    /// [`Request::ProposeFor`].
    Denied(String),
}

/// What a node says about itself while a cluster is being formed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    pub node: u64,
    pub name: String,
    pub cluster_addr: String,
    /// Whether the node's Raft is initialised, which means it belongs to a cluster or is forming one.
    pub initialized: bool,
    /// The node's `bootstrap_expect` setting, which must be the same on all nodes.
    pub expect: u64,
    /// The sorted ids of the new nodes that this node can reach. The cluster forms when all nodes report the
    /// same list.
    pub visible_nodes: Vec<u64>,
    /// Only a founder of 0.6 sends it, and nothing reads it.
    pub old_defaults: SinceFormat<6, Option<Preset>>,
}

/// A node's answer to [`Request::Standing`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftStatus {
    pub term: u64,
    pub leader: Option<(u64, NodeAddress)>,
    pub applied: LogIndex,
}

/// A reusable buffer for a link's frames. Without reuse, a busy link would repeatedly allocate large blocks,
/// which the allocator must fetch from the operating system and zero each time.
#[derive(Debug, Default)]
pub(crate) struct Frame(Vec<u8>);

impl Frame {
    /// Encodes a value and its length prefix into one buffer, because two writes would produce two TLS
    /// records and two packets. Returns the frame's size in bytes.
    pub(crate) fn put<T: Serialize>(&mut self, value: &T) -> io::Result<usize> {
        let bytes = self.cleared_buffer();
        bytes.extend_from_slice(&[0; LENGTH_PREFIX_BYTES]);
        codec::encode_into(value, bytes)?;

        let length = (bytes.len() - LENGTH_PREFIX_BYTES) as u32;
        bytes[..LENGTH_PREFIX_BYTES].copy_from_slice(&length.to_le_bytes());
        Ok(bytes.len())
    }

    /// Writes and flushes the frame that `put` encoded.
    pub(crate) async fn send(&self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        stream.write_all(&self.0).await?;
        stream.flush().await
    }

    /// Receives a value. Replaces the contents of the buffer.
    pub(crate) async fn receive<T: DeserializeOwned>(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<T> {
        read(stream, self.cleared_buffer()).await?;
        Ok(codec::decode(&self.0, MAX_FRAME)?)
    }

    fn cleared_buffer(&mut self) -> &mut Vec<u8> {
        self.0.clear();
        self.0.shrink_to(MAX_RETAINED_FRAME_BYTES);
        &mut self.0
    }
}

/// Makes reads and writes fail when no byte has moved for `limit`. A limit for a whole frame would cut off a slow link.
pub(crate) fn with_stall_limit<S>(stream: S, limit: Duration) -> Pin<Box<TimeoutStream<S>>>
where
    S: AsyncRead + AsyncWrite,
{
    let mut limited = TimeoutStream::new(stream);
    limited.set_read_timeout(Some(limit));
    limited.set_write_timeout(Some(limit));
    Box::pin(limited)
}

/// Sends one value as a frame.
pub async fn send<T: Serialize>(stream: &mut (impl AsyncWrite + Unpin), value: &T) -> io::Result<()> {
    let mut frame = Frame::default();
    frame.put(value)?;
    frame.send(stream).await
}

/// Sends bytes as a frame, without encoding them.
pub async fn send_raw(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    stream.write_all(&(bytes.len() as u32).to_le_bytes()).await?;
    stream.write_all(bytes).await?;
    stream.flush().await
}

/// Receives one frame and decodes it.
pub async fn receive<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    Frame::default().receive(stream).await
}

/// Receives one frame without decoding it.
pub async fn receive_raw(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    read(stream, &mut bytes).await?;
    Ok(bytes)
}

/// Reads one frame into an empty buffer.
async fn read(stream: &mut (impl AsyncRead + Unpin), bytes: &mut Vec<u8>) -> io::Result<()> {
    let length = stream.read_u32_le().await? as usize;
    if length > MAX_FRAME {
        let why = format!("frame too large: {length} bytes, the limit is {MAX_FRAME}");
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }

    // The buffer grows only as data arrives, so a false length wastes no memory.
    bytes.reserve(length.min(64 * 1024));
    let received = (&mut *stream).take(length as u64).read_to_end(bytes).await?;
    if received < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}
