//! The messages between a worker and a peer. Variants are only appended, because their order is their encoding.
//!
//! The worker opens every link, and sends an [`Opening`]. The peer answers with `Result<(), LinkRefusal>`.

use std::io;

use actors::checkup::{CaStatus, TaskReport};
use attempt::shells::{InputResult, ShellInput};
use domain::{BootId, LogIndex, PoolSettings, Release, ShellId, SinceFormat, Timestamp};
use raft_store::ProposeError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::requests::Request;
use crate::view::Row;

/// Limits a worker's messages. A command takes at most half of it.
pub(crate) const MAX_REQUEST_BYTES: usize = 2 * domain::limits::MAX_COMMAND_BYTES;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opening {
    pub purpose: Purpose,
    /// The worker's process. None if the sender only asks about the worker's identity.
    pub boot: SinceFormat<4, Option<BootId>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// Carries [`ToPeer`] and [`ToWorker`]. Makes this peer the worker's own.
    Control,
    /// The bulk protocol with the worker as the server: its logs, shells and new blobs.
    Output,
    /// The bulk protocol with the peer as the server: caches and artifacts.
    Blobs,
    Sources(git::RelayRequest),
    /// Requests to the API and the pages, which need their own tokens.
    Http,
    /// Like `Http`, but the worker has not vouched for the connection: it is still encrypted, or has crossed a
    /// network in the clear.
    RawHttp,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LinkRefusal {
    #[error("this worker was removed from the cluster")]
    Removed,
    /// Another peer, or a later try, may succeed.
    #[error("{0}")]
    Unavailable(String),
    #[error("no job of this worker may fetch that")]
    Denied,
    /// The worker confirms this with `()`. Without that, the link may be from a process that has ended since.
    #[error("another process runs as this worker at {first_addr}")]
    Copy { name: String, first_addr: String },
}

/// The encoded answer to a [`Request`].
pub(crate) type Answer = Result<Vec<u8>, ProposeError>;

/// A number pairs each answer with its question.
#[derive(Serialize, Deserialize)]
pub enum ToPeer {
    Request(u64, Request),
    ShellAnswer(u64, InputResult),
    Pong,
    /// Comes at the start of a session, and after each change.
    Ca(CaStatus),
    /// Comes regularly.
    Tasks(Vec<TaskReport>),
}

#[derive(Serialize, Deserialize)]
pub enum ToWorker {
    /// Comes once, after the first `Commit`.
    Welcome(Box<Welcome>),
    Row(Box<Row>),
    /// The rows so far are the view at this index.
    Commit {
        index: LogIndex,
        now: Timestamp,
        release: Release,
        term: u64,
    },
    /// The view already shows what the request has done.
    Answer(u64, Answer),
    ShellInput(u64, ShellId, ShellInput),
    Ping,
    /// Comes at the start of a session, and after each change.
    Ca(PeerCa),
}

/// The CAs of a peer, which its workers follow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerCa {
    /// The text of its file `cluster.ca`.
    pub pem: String,
    pub status: CaStatus,
}

/// What a worker takes over when it starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    /// TOML whose keys have the form `section.key`.
    pub settings: String,
    pub pool: String,
    pub offer: Option<PoolSettings>,
}

/// What the other end of a link can read. The link's version says so: a worker names its release only when it
/// registers, and gets its rows before that.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reader {
    pub(crate) release: Release,
    format: u8,
}

impl Reader {
    pub(crate) fn from_link_version(version: u16) -> Self {
        match version {
            ..=4 => Self { release: Release::SIXTH, format: 6 },
            5.. => Self { release: Release::SEVENTH, format: 7 },
        }
    }

    pub(crate) fn knows(self, row: &crate::view::Row) -> bool {
        self.release >= Release::SEVENTH || !matches!(row, crate::view::Row::StoredConfig(..))
    }

    /// Runs `encode`, which then writes only the fields that the worker knows.
    pub(crate) fn with_known_fields<R>(self, encode: impl FnOnce() -> R) -> R {
        domain::without_fields_after(self.format, encode)
    }
}

/// Appends a message with its length.
pub(crate) fn append(bytes: &mut Vec<u8>, message: &impl Serialize) -> io::Result<()> {
    let start = bytes.len() + 4;
    bytes.resize(start, 0);
    codec::encode_into(message, bytes)?;
    let length = (bytes.len() - start) as u32;
    bytes[start - 4..start].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

pub(crate) async fn send(link: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> io::Result<()> {
    let mut bytes = Vec::new();
    append(&mut bytes, message)?;
    link.write_all(&bytes).await?;
    link.flush().await
}

/// Reads no byte past the message, so another protocol can follow.
pub(crate) async fn receive<T: DeserializeOwned>(
    link: &mut (impl AsyncRead + Unpin),
    limit: usize,
) -> io::Result<T> {
    let length = link.read_u32().await? as usize;
    if length > limit {
        return Err(io::Error::other(format!("a message has {length} bytes, the limit is {limit}")));
    }
    let mut bytes = vec![0; length];
    link.read_exact(&mut bytes).await?;
    Ok(codec::decode(&bytes, limit)?)
}

#[cfg(test)]
mod tests {
    use transport::Protocol;

    use super::*;

    #[test]
    fn link_versions_reach_from_the_oldest_supported_release_to_the_current_one() {
        let versions = Protocol::Worker.versions();
        assert_eq!(Reader::from_link_version(versions.min).release, Release::OLDEST_SUPPORTED);

        let newest = Reader::from_link_version(versions.max);
        assert_eq!((newest.release, newest.format), (Release::current(), domain::FORMAT));
    }
}
