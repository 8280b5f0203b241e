//! Opens links to other nodes and sends requests over them.
//!
//! A [`Connector`] dials and greets. A [`Connection`] keeps a link to one node: it opens the link when it is
//! first needed, and drops it after any error.
//!
//! The *greeting* is the first message on a link: it says who calls, and whom it wants to reach. A *guest* is
//! a caller that has a certificate of the cluster's CA, but does not call as a member.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use domain::{BootId, ClusterId};
use futures::FutureExt;
use openraft::alias::{SnapshotOf, VoteOf};
use tokio::io::AsyncReadExt;
use tokio::time::Instant;

use crate::disk::{SharedDisk, blocking};
use crate::members::{AddressBook, JoinedCluster};
use crate::snapshot::SnapshotFile;
use crate::state_machine::View;
use crate::transport::{Channel, Transport};
use crate::types::{NodeAddress, TypeConfig};
use crate::wire::{self, Frame, Hello, Request, Response, SNAPSHOT_CHUNK_BYTES, Welcome};

/// A link that was idle for this long is not used again, because the other side will soon close it
/// ([`crate::server::IDLE_TIMEOUT`]).
const MAX_IDLE_REUSE: Duration = Duration::from_secs(30);
/// The slowest expected rate for verifying and installing a snapshot. Used to scale the timeout.
const MIN_INSTALL_BYTES_PER_SECOND: u64 = 8 * 1024 * 1024;
/// The usual speed of a slow network. Used to scale an append's timeout with its size.
const MIN_NETWORK_BYTES_PER_SECOND: u64 = 1024 * 1024;

/// Opens Raft links and introduces this node to the peer with its node id and cluster id.
#[derive(Debug, Clone)]
pub struct Connector {
    pub transport: Arc<dyn Transport>,
    pub disk: SharedDisk,
    /// This node's id.
    pub from: u64,
    /// The random id of this process, which is new at each start. None for a caller that is not a node's
    /// process.
    pub boot: Option<BootId>,
    pub view: View,
    pub addresses: AddressBook,
    /// The cluster that this node joined with a token. Supplies the cluster id until the state has one.
    pub joined: JoinedCluster,
    pub connect_timeout: Duration,
    /// True for a client that is not a cluster member. It connects as a guest, with fewer rights.
    pub guest: bool,
}

impl Connector {
    /// Returns the id of this node's cluster, if it knows one yet.
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        self.view.current().state.cluster.or(self.joined.0)
    }

    /// Opens a link and exchanges the greeting. If `target` (id and name) is set, the peer must be that node.
    pub async fn open(&self, addr: &str, target: Option<(u64, &str)>) -> io::Result<Channel> {
        let name = target.map(|(_, name)| name);
        // The member may have moved since `addr` was recorded.
        let latest_addr = target.and_then(|(id, _)| self.addresses.find(id));
        let addr = latest_addr.as_deref().unwrap_or(addr);

        // A greeting without a target id is what marks this side as a guest.
        let target_id = target.map(|(id, _)| id).filter(|_| !self.guest);
        let record_refusal = |why: Option<String>| {
            if let Some(id) = target_id {
                self.addresses.set_refusal(id, why);
            }
        };

        let dialled = self.transport.dial(addr, name, self.connect_timeout).await;
        // A member that cannot be reached has not refused the link, so forget any earlier refusal.
        let mut link = dialled.inspect_err(|_| record_refusal(None))?;
        let welcome = self.greet(&mut link, target_id).await?;
        record_refusal(welcome.refused.clone());

        match welcome.refused {
            None => Ok(link),
            Some(why) => Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                format!("{addr} refused the link: {why}"),
            )),
        }
    }

    /// Sends the greeting on a new link, and returns the answer, which may be a refusal.
    pub(crate) async fn greet(&self, link: &mut Channel, target: Option<u64>) -> io::Result<Welcome> {
        let hello = Hello { cluster: self.cluster(), from: self.from, target, boot: self.boot.into() };

        let greet = async {
            wire::send(&mut link.stream, &hello).await?;
            wire::receive(&mut link.stream).await
        };
        with_timeout(self.connect_timeout, greet).await
    }
}

pub(crate) async fn with_timeout<T>(
    limit: Duration,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let timed_out = |_| Err(io::Error::new(io::ErrorKind::TimedOut, "timed out waiting for an answer"));
    tokio::time::timeout(limit, work).await.unwrap_or_else(timed_out)
}

/// A connection to one node. It is opened again after an error.
#[derive(Debug)]
pub(crate) struct Connection {
    connector: Connector,
    /// The id of the node to connect to. None accepts any node at the address.
    target: Option<u64>,
    address: NodeAddress,
    /// The link of the last successful call, kept for the next call.
    idle_link: Option<IdleLink>,
    /// Holds the encoded request, and then its response. It is reused to avoid allocations.
    frame_buffer: Frame,
}

/// An open link with no request in progress.
#[derive(Debug)]
struct IdleLink {
    link: Channel,
    last_used: Instant,
}

impl IdleLink {
    /// Returns the link unless it has been idle too long or is closed.
    fn into_reusable(mut self) -> Option<Channel> {
        if self.last_used.elapsed() >= MAX_IDLE_REUSE {
            return None;
        }

        // No response is pending, so a read that is ready at once means that the peer has closed the link.
        let mut byte = [0];
        let read = self.link.stream.read(&mut byte).now_or_never();
        read.is_none().then_some(self.link)
    }
}

#[derive(Debug)]
pub(crate) enum CallError {
    /// The request was not sent, so it is safe to retry.
    NotSent(io::Error),
    /// The request was sent and may have been carried out.
    NoAnswer(io::Error),
}

impl CallError {
    pub(crate) fn into_io(self) -> io::Error {
        match self {
            Self::NotSent(error) | Self::NoAnswer(error) => error,
        }
    }
}

impl Connection {
    pub(crate) fn new(connector: Connector, target: u64, address: NodeAddress) -> Self {
        Self::with_target(connector, Some(target), address)
    }

    /// Creates a guest connection to whichever node listens at the address. Used for status queries.
    pub(crate) fn to_any(connector: Connector, cluster_addr: String) -> Self {
        Self::with_target(connector, None, NodeAddress { name: String::new(), cluster_addr })
    }

    fn with_target(connector: Connector, target: Option<u64>, address: NodeAddress) -> Self {
        Self { connector, target, address, idle_link: None, frame_buffer: Frame::default() }
    }

    /// Returns the link of the last call, or opens a new one. The caller owns the link, so a cancelled call
    /// drops it. No later call can find a half-read response on it.
    async fn take_link(&mut self) -> io::Result<Channel> {
        if let Some(link) = self.idle_link.take().and_then(IdleLink::into_reusable) {
            return Ok(link);
        }

        let target = self.target.map(|id| (id, self.address.name.as_str()));
        self.connector.open(&self.address.cluster_addr, target).await
    }

    /// Opens a link for the next call, unless there is one. Sends no request.
    pub(crate) async fn connect(&mut self) -> io::Result<()> {
        let link = self.take_link().await?;
        self.idle_link = Some(IdleLink { link, last_used: Instant::now() });
        Ok(())
    }

    /// Sends one request and waits at most `limit` for the response. The timer starts once the request is
    /// written, and writing may take any time while it makes progress.
    pub(crate) async fn call(&mut self, request: &Request, limit: Duration) -> Result<Response, CallError> {
        self.frame_buffer.put(request).map_err(CallError::NotSent)?;
        self.exchange_frame(limit).await
    }

    /// Like [`Self::call`] for log entries. Adds to `limit` the time that they may spend in buffers.
    pub(crate) async fn send_entries(
        &mut self,
        request: &Request,
        limit: Duration,
    ) -> Result<Response, CallError> {
        let bytes = self.frame_buffer.put(request).map_err(CallError::NotSent)? as u64;
        let transfer_time = Duration::from_micros(bytes * 1_000_000 / MIN_NETWORK_BYTES_PER_SECOND);
        self.exchange_frame(limit + transfer_time).await
    }

    /// Sends the request that is already encoded in `self.frame_buffer`, and waits for the response.
    async fn exchange_frame(&mut self, limit: Duration) -> Result<Response, CallError> {
        let mut link = self.take_link().await.map_err(CallError::NotSent)?;

        let mut stream = wire::with_stall_limit(&mut link.stream, limit);
        self.frame_buffer.send(&mut stream).await.map_err(CallError::NoAnswer)?;
        drop(stream);

        let answer = self.frame_buffer.receive::<Response>(&mut link.stream);
        let response = with_timeout(limit, answer).await.map_err(CallError::NoAnswer)?;

        self.idle_link = Some(IdleLink { link, last_used: Instant::now() });
        Ok(response)
    }

    /// Sends a snapshot in chunks, starting after the part that the receiver already has.
    pub(crate) async fn send_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotFile>,
        limit: Duration,
    ) -> io::Result<Response> {
        let file = snapshot.snapshot.file;
        let bytes = file.size()?;

        let mut link = self.take_link().await?;
        wire::send(&mut link.stream, &Request::Snapshot { vote, meta: snapshot.meta, bytes }).await?;
        let mut offset = match with_timeout(limit, wire::receive(&mut link.stream)).await? {
            Response::SnapshotFrom(offset) if offset <= bytes => offset,
            other => return Err(unexpected(other)),
        };

        while offset < bytes {
            let file = Arc::clone(&file);
            let mut chunk = vec![0; SNAPSHOT_CHUNK_BYTES.min((bytes - offset) as usize)];
            let read = move || file.read_exact_at(&mut chunk, offset).map(|()| chunk);
            let chunk = blocking(&*self.connector.disk, read).await?;

            wire::send_raw(&mut wire::with_stall_limit(&mut link.stream, limit), &chunk).await?;
            offset += chunk.len() as u64;
        }

        // Allow extra time, because the member verifies and installs the snapshot before it answers.
        let install_time = Duration::from_secs(bytes / MIN_INSTALL_BYTES_PER_SECOND);
        with_timeout(limit + install_time, wire::receive(&mut link.stream)).await
    }
}

/// Turns a response that does not fit the request into an error.
pub(crate) fn unexpected(response: Response) -> io::Error {
    match response {
        Response::Failed(why) => io::Error::other(why),
        other => io::Error::new(io::ErrorKind::InvalidData, format!("unexpected response: {other:?}")),
    }
}
