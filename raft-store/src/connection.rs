//! Opens links to other nodes and sends requests over them.
//!
//! A [`Connector`] dials and greets. A [`Connection`] keeps a link to one node: it opens the link when it is
//! first needed, and drops it after any error.
//!
//! The *greeting* is the first message on a link: it says who calls, and whom it wants to reach. A *guest* is
//! a caller that has a certificate of the cluster's CA, but does not call as a member.

use std::fmt;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use domain::{BootId, ClusterId};
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::alias::{SnapshotOf, VoteOf};
use parking_lot::Mutex;
use tokio::io::AsyncReadExt;
use tokio::sync::oneshot;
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
/// The minimum timeout for an append, which gives a follower with a slow disk time to sync.
const MIN_APPEND_TIMEOUT: Duration = Duration::from_secs(2);
/// The slowest expected network speed. Used to scale an append's timeout with its size.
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
    pending_exchange: PendingExchange,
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

/// Holds an unfinished *exchange*, if there is one, so that the next call can finish it. An exchange opens a
/// link, or sends one request and reads the response.
///
/// A call with a vote or a heartbeat is abandoned after a short timeout. On a slow network or a busy machine,
/// the exchange can take several times as long. If each call started over with a new link, no heartbeat would
/// ever succeed.
///
/// The mutex is never locked. It only makes this type `Sync`.
#[derive(Default)]
struct PendingExchange(Mutex<Option<BoxFuture<'static, io::Result<IdleLink>>>>);

impl PendingExchange {
    /// Runs `work` to its end. If this call is dropped first, [`Self::resume`] goes on with the work.
    async fn run(
        &mut self,
        work: impl Future<Output = io::Result<Channel>> + Send + 'static,
    ) -> io::Result<IdleLink> {
        let last_used = Instant::now();
        let exchange = async move { Ok(IdleLink { link: work.await?, last_used }) };

        let done = self.slot().insert(exchange.boxed()).await;
        *self.slot() = None;
        done
    }

    /// Waits for the exchange that an abandoned call left behind. Returns its link if the exchange succeeded.
    async fn resume(&mut self) -> Option<IdleLink> {
        let done = self.slot().as_mut()?.await;
        *self.slot() = None;
        done.ok()
    }

    fn slot(&mut self) -> &mut Option<BoxFuture<'static, io::Result<IdleLink>>> {
        self.0.get_mut()
    }
}

impl fmt::Debug for PendingExchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingExchange").finish_non_exhaustive()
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
        Self {
            connector,
            target,
            address,
            idle_link: None,
            pending_exchange: PendingExchange::default(),
            frame_buffer: Frame::default(),
        }
    }

    /// Finishes a pending exchange, then returns the link that is left over or opens a new one. The caller
    /// owns the link, so a cancelled call drops it. No later call can find a half-read response on it.
    async fn take_link(&mut self) -> io::Result<Channel> {
        let left_over = self.pending_exchange.resume().await.or_else(|| self.idle_link.take());
        if let Some(link) = left_over.and_then(IdleLink::into_reusable) {
            return Ok(link);
        }

        let connector = self.connector.clone();
        let target = self.target;
        let address = self.address.clone();

        let open = async move {
            let target = target.map(|id| (id, address.name.as_str()));
            connector.open(&address.cluster_addr, target).await
        };
        Ok(self.pending_exchange.run(open).await?.link)
    }

    /// Opens a link for the next call, unless there is one. Sends no request.
    pub(crate) async fn connect(&mut self) -> io::Result<()> {
        let link = self.take_link().await?;
        self.idle_link = Some(IdleLink { link, last_used: Instant::now() });
        Ok(())
    }

    /// Sends one request and waits at most `limit` for the response. The timer starts once there is a link.
    pub(crate) async fn call(&mut self, request: &Request, limit: Duration) -> Result<Response, CallError> {
        self.frame_buffer.put(request).map_err(CallError::NotSent)?;
        self.exchange_frame(limit).await
    }

    /// Like [`Self::call`], but keeps the link open after a timeout. The next call first waits for the late
    /// response and discards it.
    ///
    /// Two timers start when this call begins to send. After `call_limit`, the call gives up. After
    /// `exchange_limit`, which is at least as long, the next call stops waiting and opens a new link.
    pub(crate) async fn call_and_keep_link(
        &mut self,
        request: &Request,
        call_limit: Duration,
    ) -> io::Result<Response> {
        let exchange_limit = self.connector.connect_timeout.max(call_limit);

        // The exchange may outlive this call, so it needs a buffer of its own.
        let mut frame = Frame::default();
        frame.put(request)?;
        let mut link = self.take_link().await?;

        // A `PendingExchange` returns only the link, so the response comes back through a channel.
        let (response_sender, response_receiver) = oneshot::channel();
        let exchange = async move {
            frame.send(&mut link.stream).await?;
            let response: Response = frame.receive(&mut link.stream).await?;
            // If the call was abandoned, the receiver is gone and the response is discarded.
            let _ = response_sender.send(response);
            Ok(link)
        };

        let resumable = self.pending_exchange.run(with_timeout(exchange_limit, exchange));
        let idle_link = with_timeout(call_limit, resumable).await?;
        self.idle_link = Some(idle_link);
        response_receiver.await.map_err(io::Error::other)
    }

    /// Sends log entries with a timeout that grows with their size. Openraft's own timeout is one heartbeat
    /// `interval`, which a slow network or disk would exceed on every retry.
    pub(crate) async fn send_entries(
        &mut self,
        request: &Request,
        interval: Duration,
    ) -> io::Result<Response> {
        let bytes = self.frame_buffer.put(request)? as u64;
        let transfer_time = Duration::from_micros(bytes * 1_000_000 / MIN_NETWORK_BYTES_PER_SECOND);
        let limit = interval.max(MIN_APPEND_TIMEOUT) + transfer_time;
        self.exchange_frame(limit).await.map_err(CallError::into_io)
    }

    /// Sends the request that is already encoded in `self.frame_buffer`, and waits for the response.
    async fn exchange_frame(&mut self, limit: Duration) -> Result<Response, CallError> {
        let mut link = self.take_link().await.map_err(CallError::NotSent)?;

        let exchange = async {
            self.frame_buffer.send(&mut link.stream).await?;
            self.frame_buffer.receive::<Response>(&mut link.stream).await
        };
        let response = with_timeout(limit, exchange).await.map_err(CallError::NoAnswer)?;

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

            // The timeout applies to each chunk, not to the whole transfer.
            with_timeout(limit, wire::send_raw(&mut link.stream, &chunk)).await?;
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
