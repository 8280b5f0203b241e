//! The cluster port. It has its own accept loop, because in a library's loop one silent client could block
//! all others.
//!
//! A connection counts against the `handshakes` limit until its certificate is verified, and then against the
//! `links` limit until its stream is dropped. A joining machine has no certificate, and counts against the
//! `strangers` limit from its first TLS message on. No payload is decoded before a connection is handed to
//! its protocol.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use common::tasks::{Task, TaskBoard};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::join::JoinConnection;
use crate::protocol::JOIN;
use crate::{Error, Identity, Link, Protocol};

mod handshake;

#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The maximum number of concurrent TLS handshakes. Further connections are closed at once.
    pub handshakes: usize,
    /// The maximum number of open incoming links from peers. Further links are closed after their
    /// handshake.
    pub links: usize,
    /// The same for workers, so that they cannot crowd out the peers.
    pub worker_links: usize,
    /// How many accepted links may be queued for each protocol's receiver. Further links are closed.
    pub waiting: usize,
    pub handshake_timeout: Duration,
    /// The maximum number of concurrent connections from joining machines. Further connections are closed.
    pub strangers: usize,
    /// How long a joining machine may stay connected.
    pub conversation: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        // Each member opens a handful of links. Together with the handshakes, the total stays below 1,024,
        // the usual limit of file descriptors per process.
        Self {
            handshakes: 256,
            links: 512,
            worker_links: 128,
            waiting: 64,
            handshake_timeout: Duration::from_secs(5),
            strangers: 8,
            conversation: Duration::from_secs(30),
        }
    }
}

/// Connection counts by outcome, since the port was bound.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Links handed to their protocol.
    pub accepted: u64,
    /// Failed handshakes: the client had no certificate or an invalid one, or did not speak TLS.
    pub refused: u64,
    pub timed_out: u64,
    /// Connections closed because of the handshake limit, or because the protocol's queue was full or closed.
    pub over_limit: u64,
    pub too_many_links: u64,
    /// Accepted connections from joining machines.
    pub strangers: u64,
    /// Connections from joining machines that were closed, because of the limit or because joins are
    /// disabled.
    pub strangers_over_limit: u64,
}

#[derive(Debug, Default)]
struct Counts {
    accepted: AtomicU64,
    refused: AtomicU64,
    timed_out: AtomicU64,
    over_limit: AtomicU64,
    too_many_links: AtomicU64,
    strangers: AtomicU64,
    strangers_over_limit: AtomicU64,
}

/// The cluster port's listener. [`Port::incoming`] delivers links only while [`Port::run`] is running.
#[derive(Debug)]
pub struct Port {
    listener: TcpListener,
    shared: Arc<PortState>,
    receivers: Mutex<Receivers>,
}

#[derive(Debug)]
struct Receivers {
    links: [Option<mpsc::Receiver<Link>>; 4],
    strangers: Option<mpsc::Receiver<JoinConnection>>,
}

#[derive(Debug)]
struct PortState {
    identity: Identity,
    limits: Limits,
    handshakes: Arc<Semaphore>,
    links: Arc<Semaphore>,
    worker_links: Arc<Semaphore>,
    counts: Counts,
    senders: [mpsc::Sender<Link>; 4],
    strangers: Arc<Semaphore>,
    join_sender: mpsc::Sender<JoinConnection>,
}

impl Port {
    /// Listens on `addr` (`host:port`).
    pub async fn bind(addr: &str, identity: Identity, limits: Limits) -> Result<Self, Error> {
        let listener =
            TcpListener::bind(addr).await.map_err(|source| Error::Bind { addr: addr.to_owned(), source })?;
        let waiting =
            |protocol| if protocol == Protocol::Worker { limits.worker_links } else { limits.waiting };
        let [raft, actors, bulk, workers] = Protocol::ALL.map(|protocol| mpsc::channel(waiting(protocol)));
        let joining = mpsc::channel(limits.strangers.max(1));
        let shared = PortState {
            identity,
            limits,
            handshakes: Arc::new(Semaphore::new(limits.handshakes)),
            links: Arc::new(Semaphore::new(limits.links)),
            worker_links: Arc::new(Semaphore::new(limits.worker_links)),
            counts: Counts::default(),
            senders: [raft.0, actors.0, bulk.0, workers.0],
            strangers: Arc::new(Semaphore::new(limits.strangers)),
            join_sender: joining.0,
        };
        let receivers = Receivers {
            links: [Some(raft.1), Some(actors.1), Some(bulk.1), Some(workers.1)],
            strangers: Some(joining.1),
        };
        Ok(Self { listener, shared: Arc::new(shared), receivers: Mutex::new(receivers) })
    }

    pub fn local_addr(&self) -> Result<SocketAddr, Error> {
        self.listener
            .local_addr()
            .map_err(|source| Error::Bind { addr: "the cluster port".to_owned(), source })
    }

    /// Takes the receiver for a protocol's incoming links.
    ///
    /// # Errors
    /// [`Error::Taken`] on the second call for the same protocol.
    pub fn incoming(&self, protocol: Protocol) -> Result<mpsc::Receiver<Link>, Error> {
        let mut receivers = self.receivers.lock();
        receivers.links[protocol.index()].take().ok_or(Error::Taken { protocol: protocol.as_str() })
    }

    /// Takes the receiver for connections from joining machines. If it is never taken, they are disconnected.
    ///
    /// # Errors
    /// [`Error::Taken`] on the second call.
    pub fn join_connections(&self) -> Result<mpsc::Receiver<JoinConnection>, Error> {
        let mut receivers = self.receivers.lock();
        receivers.strangers.take().ok_or(Error::Taken { protocol: JOIN })
    }

    /// Returns a function that reads the counters, for metrics. It may be called after the port is dropped.
    pub fn counters(&self) -> impl Fn() -> Counters + Send + Sync + 'static {
        let shared = Arc::clone(&self.shared);
        move || {
            let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
            let counts = &shared.counts;
            Counters {
                accepted: read(&counts.accepted),
                refused: read(&counts.refused),
                timed_out: read(&counts.timed_out),
                over_limit: read(&counts.over_limit),
                too_many_links: read(&counts.too_many_links),
                strangers: read(&counts.strangers),
                strangers_over_limit: read(&counts.strangers_over_limit),
            }
        }
    }

    /// Accepts connections until `shutdown`, then aborts unfinished handshakes.
    pub async fn run(self, shutdown: CancellationToken, board: TaskBoard) {
        // Drop the receivers that nobody took, so that links for those protocols are closed at once.
        drop(self.receivers);
        let mut handshakes = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                () = shutdown.cancelled() => break,
                Some(_) = handshakes.join_next() => continue,
                accepted = self.listener.accept() => accepted,
            };
            board.record_for(Task::Listeners, "cluster port", &accepted);
            match accepted {
                Ok((tcp, remote)) => match Arc::clone(&self.shared.handshakes).try_acquire_owned() {
                    Ok(permit) => {
                        let shared = Arc::clone(&self.shared);
                        handshakes.spawn(async move {
                            shared.handshake(tcp, remote, permit).await;
                        });
                    }
                    Err(_) => {
                        self.shared.counts.over_limit.fetch_add(1, Ordering::Relaxed);
                        tracing::warn!(
                            %remote,
                            "too many handshakes on the cluster port; closed the connection"
                        );
                    }
                },
                // The process is probably out of file descriptors. Pause to avoid a busy loop.
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::fd::AsFd;

    use super::*;
    use crate::ca;

    #[tokio::test]
    async fn failed_accept_reaches_the_board() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let authority = dir.path().join("ca");
        ca::init(&authority)?;
        let files = ca::issue(&authority, &dir.path().join("a"), &"a".parse()?, 30)?;
        let port = Port::bind("127.0.0.1:0", Identity::load(files)?, Limits::default()).await?;
        // Linux fails every accept on a listener that is shut down.
        let socket = std::net::TcpStream::from(port.listener.as_fd().try_clone_to_owned()?);
        socket.shutdown(std::net::Shutdown::Read)?;
        let board = TaskBoard::default();
        let mut running = JoinSet::new();
        running.spawn(port.run(CancellationToken::new(), board.clone()));
        let reported = async {
            while board.statuses().is_empty() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), reported).await?;
        let status = board.statuses().remove(0);
        assert!(status.task == Task::Listeners && status.outage.is_some(), "{status:?}");
        Ok(())
    }
}
