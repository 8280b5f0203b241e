//! The messages on a `troupe-raft` link: a greeting, then one request and its response at a time. Each
//! message is a frame `[length u32 little endian][encoded value]`.

use std::io;
use std::sync::Arc;

use domain::{ClusterId, Command, LogIndex, Release, Reply};
use openraft::alias::{SnapshotMetaOf, VoteOf};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::authorization::{Bearer, CommandGroup};
use crate::members::{MembersReply, MembersRequest};
use crate::types::{NodeAddress, TypeConfig};

/// Limits the size of a frame, in bytes.
pub(crate) const MAX_FRAME: usize = codec::MAX_BYTES;
/// The size of a frame's length field.
const LENGTH_PREFIX_BYTES: usize = size_of::<u32>();
/// A frame keeps its buffer for the next one up to this size, in bytes.
const MAX_RETAINED_FRAME_BYTES: usize = 256 * 1024;
/// The size of the raw frames that carry a snapshot, in bytes.
pub(crate) const SNAPSHOT_CHUNK_BYTES: usize = 1024 * 1024;

/// The first message of the dialling side.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Hello {
    /// The sender's cluster. None before it has joined one.
    pub cluster: Option<ClusterId>,
    /// The sender's node id.
    pub from: u64,
    /// The id of the node that a member wants to reach. None marks a guest, who may ask for the status of the
    /// cluster and do what its token allows.
    pub target: Option<u64>,
}

/// The answer to [`Hello`]. Holds the reason if the link is refused.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Welcome {
    pub refused: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Append(#[serde(with = "crate::encoding")] AppendEntriesRequest<TypeConfig>),
    Vote(#[serde(with = "crate::encoding")] VoteRequest<TypeConfig>),
    PreVote(#[serde(with = "crate::encoding")] VoteRequest<TypeConfig>),
    TransferLeader(#[serde(with = "crate::encoding")] TransferLeaderRequest<TypeConfig>),
    /// The receiver answers with [`Response::SnapshotFrom`]. The rest of the `bytes` bytes then follows in
    /// raw frames.
    Snapshot {
        #[serde(with = "crate::encoding")]
        vote: VoteOf<TypeConfig>,
        #[serde(with = "crate::encoding")]
        meta: SnapshotMetaOf<TypeConfig>,
        bytes: u64,
    },
    /// Commands for the leader, in order, without the tokens of their askers. Nodes of release 0.1 forward
    /// commands this way.
    Propose(Vec<Arc<Command>>),
    /// Asks for the index that a linearizable read must wait for.
    ReadIndex,
    /// Asks for the node's name, address and view of a new cluster.
    Probe,
    /// A request about members.
    Members(MembersRequest),
    /// Asks for the leader and for the index that this node has applied.
    Standing,
    /// Commands for the leader, in order, with the tokens of their askers.
    ProposeFor(Vec<CommandGroup>),
    /// A request about members on behalf of a person.
    MembersFor(Bearer, MembersRequest),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    Append(#[serde(with = "crate::encoding")] AppendEntriesResponse<TypeConfig>),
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
    /// The answer of a node in quarantine to the question of another one. Earlier releases never ask.
    InQuarantine(#[serde(with = "crate::encoding")] VoteResponse<TypeConfig>),
}

/// The result of one forwarded command.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum ProposalResult {
    Committed {
        index: LogIndex,
        reply: Reply,
    },
    /// Certainly not in the log.
    NotLeader,
    /// May or may not be committed.
    Unknown,
    /// Certainly not in the log: the leader's disk has too little space.
    NoSpace,
    /// Certainly not in the log: a node of the cluster does not know this command.
    NotYet {
        /// The first release that knows it.
        needed: Release,
        /// The lowest release among the nodes of the cluster.
        release: Release,
    },
    /// Certainly not in the log: the asker is not allowed to. Holds the reason. Only sent in answer to
    /// [`Request::ProposeFor`].
    Denied(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Probe {
    pub node: u64,
    pub name: String,
    pub cluster_addr: String,
    /// The node belongs to a cluster, or is about to.
    pub initialized: bool,
    /// The number of nodes it waits for. Must be the same on all nodes.
    pub expect: u64,
    /// The nodes of the new cluster that it sees, sorted. The cluster is formed when all nodes see the same
    /// set.
    pub visible_nodes: Vec<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RaftStatus {
    pub term: u64,
    pub leader: Option<(u64, NodeAddress)>,
    pub applied: LogIndex,
}

/// A reusable buffer for the frames of a link. Busy links keep it: large blocks that are allocated and freed
/// between the small ones of the state would be requested from the system and cleared again and again.
#[derive(Debug, Default)]
pub(crate) struct Frame(Vec<u8>);

impl Frame {
    /// Encodes a value with its length into one buffer. Two writes would make two TLS records and two
    /// packets. Returns the size of the frame in bytes.
    pub(crate) fn put<T: Serialize>(&mut self, value: &T) -> io::Result<usize> {
        let bytes = self.empty();
        bytes.extend_from_slice(&[0; LENGTH_PREFIX_BYTES]);
        codec::encode_into(value, bytes)?;
        let length = (bytes.len() - LENGTH_PREFIX_BYTES) as u32;
        bytes[..LENGTH_PREFIX_BYTES].copy_from_slice(&length.to_le_bytes());
        Ok(bytes.len())
    }

    /// Sends the encoded frame.
    pub(crate) async fn send(&self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        stream.write_all(&self.0).await?;
        stream.flush().await
    }

    /// Receives a value. Replaces the contents of the buffer.
    pub(crate) async fn receive<T: DeserializeOwned>(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<T> {
        read(stream, self.empty()).await?;
        Ok(codec::decode(&self.0, MAX_FRAME)?)
    }

    fn empty(&mut self) -> &mut Vec<u8> {
        self.0.clear();
        self.0.shrink_to(MAX_RETAINED_FRAME_BYTES);
        &mut self.0
    }
}

pub(crate) async fn send<T: Serialize>(stream: &mut (impl AsyncWrite + Unpin), value: &T) -> io::Result<()> {
    let mut frame = Frame::default();
    frame.put(value)?;
    frame.send(stream).await
}

pub(crate) async fn send_raw(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    stream.write_all(&(bytes.len() as u32).to_le_bytes()).await?;
    stream.write_all(bytes).await?;
    stream.flush().await
}

pub(crate) async fn receive<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    Frame::default().receive(stream).await
}

pub(crate) async fn receive_raw(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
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
    let got = (&mut *stream).take(length as u64).read_to_end(bytes).await?;
    if got < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn malformed_and_truncated_frames_are_errors() {
        let mut false_length: &[u8] = &u32::MAX.to_le_bytes();
        assert_eq!(
            receive_raw(&mut false_length).await.map_err(|e| e.kind()),
            Err(io::ErrorKind::InvalidData)
        );
        let mut cut: &[u8] = &[9, 0, 0, 0, 1, 2];
        assert_eq!(receive_raw(&mut cut).await.map_err(|e| e.kind()), Err(io::ErrorKind::UnexpectedEof));
        let mut garbage: &[u8] = &[2, 0, 0, 0, 1, 250];
        assert!(receive::<Request>(&mut garbage).await.is_err());
    }
}
