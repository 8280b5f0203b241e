//! Relays between the nodes. The nodes reach each other only through a relay, which can block or degrade the
//! traffic from one node to another. Blocked data waits, as in a network that drops every packet: existing
//! connections do not break, and new ones are accepted but carry no data.

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::addresses::Network;
use crate::dialer::{self, Dialer, Processes};
use crate::link_quality::{Fate, Line, LinkQuality};

/// The sending and the receiving node, by index.
pub type Pair = (usize, usize);

/// The most bytes in transit per direction of a connection. A limit on chunks would add to the delay of small ones.
const UNDER_WAY: usize = 256 * 1024;
/// The most bytes that a link which loses large packets carries in one chunk.
const SMALL_PACKET: usize = 1400;

/// Which traffic is blocked or degraded.
#[derive(Debug, Clone, Default)]
struct Rules {
    cut: Arc<HashSet<Pair>>,
    /// The node that takes no connections.
    closed: Option<usize>,
    loses_large_packets: Arc<HashSet<Pair>>,
    link_quality: Arc<HashMap<Pair, LinkQuality>>,
    processes: Processes,
}

/// Counts what the relays did.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Done {
    /// Chunks that waited because of a block.
    pub held: u64,
    /// Chunks that were delayed.
    pub delayed: u64,
    /// Connections that were broken.
    pub broken: u64,
}

#[derive(Debug, Default)]
struct Counts {
    held: AtomicU64,
    delayed: AtomicU64,
    broken: AtomicU64,
}

#[derive(Clone)]
struct Shared {
    rules: watch::Receiver<Rules>,
    counts: Arc<Counts>,
    rng: Arc<Mutex<SmallRng>>,
}

/// The relays of a cluster.
pub struct Wires {
    rules: watch::Sender<Rules>,
    counts: Arc<Counts>,
    _relays: JoinSet<()>,
}

impl Wires {
    /// Starts one relay for each node.
    pub async fn start(network: Network, size: usize) -> Self {
        dialer::check_kernel().expect("cutting links needs pidfd_getfd (Linux 5.6)");
        let rules = watch::channel(Rules::default()).0;
        let mut relays = JoinSet::new();
        let counts = Arc::new(Counts::default());
        // Timing decides which chunk is affected anyway, so the random numbers need no seed from outside.
        let rng = Arc::new(Mutex::new(SmallRng::seed_from_u64(size as u64)));
        let shared = Shared { rules: rules.subscribe(), counts: Arc::clone(&counts), rng };
        for number in 0..size {
            let listener = TcpListener::bind((network.relay(number + 1), 7071)).await.unwrap();
            let target = SocketAddr::from((network.node(number + 1), 7071));
            relays.spawn(relay(listener, target, number, shared.clone()));
        }
        Self { rules, counts, _relays: relays }
    }

    /// Sets which process belongs to which node.
    pub fn set_processes(&self, processes: HashMap<u32, usize>) {
        self.rules.send_modify(|rules| rules.processes = Arc::new(processes));
    }

    /// Blocks the traffic of exactly these pairs, and unblocks all others.
    pub fn cut(&self, pairs: &[Pair]) {
        self.rules.send_modify(|rules| rules.cut = Arc::new(pairs.iter().copied().collect()));
    }

    /// Blocks all connections that others have opened or will open to this peer. Those that it opens work.
    pub fn close_port(&self, peer: usize) {
        self.rules.send_modify(|rules| rules.closed = Some(peer));
    }

    /// Blocks each connection of exactly these pairs at its first chunk of more than 1,400 bytes. TCP would send
    /// that packet again and again, and nothing behind it would arrive.
    pub fn lose_large_packets(&self, pairs: &[Pair]) {
        self.rules.send_modify(|rules| rules.loses_large_packets = Arc::new(pairs.iter().copied().collect()));
    }

    /// Degrades the traffic of exactly these pairs, and restores all others.
    pub fn link_quality(&self, pairs: &[Pair], link_quality: LinkQuality) {
        let of_pairs = pairs.iter().map(|pair| (*pair, link_quality)).collect();
        self.rules.send_modify(|rules| rules.link_quality = Arc::new(of_pairs));
    }

    /// Restores all traffic and delivers the data that waited.
    pub fn heal(&self) {
        self.rules.send_modify(|rules| {
            *rules = Rules { processes: Arc::clone(&rules.processes), ..Rules::default() }
        });
    }

    #[must_use]
    pub fn done(&self) -> Done {
        let of = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let Counts { held, delayed, broken } = &*self.counts;
        Done { held: of(held), delayed: of(delayed), broken: of(broken) }
    }
}

async fn relay(listener: TcpListener, target: SocketAddr, to: usize, shared: Shared) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept() => {
                let Ok((near, from)) = accepted else { continue };
                connections.spawn(carry(near, from, target, to, shared.clone()));
            }
        }
    }
}

async fn carry(near: TcpStream, from: SocketAddr, target: SocketAddr, to: usize, shared: Shared) {
    // If the node is not running, its relay closes the connection, like a refusal.
    let Ok(far) = TcpStream::connect(target).await else { return };
    let Ok(here) = near.local_addr() else { return };
    for stream in [&near, &far] {
        let _ = stream.set_nodelay(true);
    }
    let dialer = Arc::new(Dialer::new(from, here));
    let (near_read, near_write) = near.into_split();
    let (far_read, far_write) = far.into_split();
    let there = Way { shared: shared.clone(), dialer: Arc::clone(&dialer), to, back: false };
    let back = Way { shared, dialer, to, back: true };
    // If one direction breaks, close the whole connection.
    let _ = tokio::try_join!(there.pump(near_read, far_write), back.pump(far_read, near_write));
}

/// A chunk and its delivery time. An empty chunk marks the end of the stream.
type Piece = (Instant, Vec<u8>, OwnedSemaphorePermit);

/// One direction of a connection.
#[derive(Clone)]
struct Way {
    shared: Shared,
    dialer: Arc<Dialer>,
    to: usize,
    back: bool,
}

impl Way {
    /// Returns `None` if the connection belongs to a process that has exited or is not a node.
    async fn pair(&self, rules: &Rules) -> Option<Pair> {
        let dialer = self.dialer.number(&rules.processes).await?;
        Some(if self.back { (self.to, dialer) } else { (dialer, self.to) })
    }

    async fn is_open(&self, rules: &Rules, bytes: usize) -> bool {
        let is_among = async |pairs: &HashSet<Pair>| {
            !pairs.is_empty() && self.pair(rules).await.is_some_and(|pair| pairs.contains(&pair))
        };
        let is_lost = bytes > SMALL_PACKET && is_among(&rules.loses_large_packets).await;
        rules.closed != Some(self.to) && !is_lost && !is_among(&rules.cut).await
    }

    async fn open(&mut self, bytes: usize) -> io::Result<()> {
        let mut counted = false;
        loop {
            let rules = self.shared.rules.borrow_and_update().clone();
            if self.is_open(&rules, bytes).await {
                return Ok(());
            }
            if !counted {
                self.shared.counts.held.fetch_add(1, Ordering::Relaxed);
                counted = true;
            }
            self.shared.rules.changed().await.map_err(io::Error::other)?;
        }
    }

    async fn fate(&self, line: &mut Line, bytes: usize) -> Fate {
        let rules = self.shared.rules.borrow().clone();
        let pair = if rules.link_quality.is_empty() { None } else { self.pair(&rules).await };
        let link_quality = pair.and_then(|pair| rules.link_quality.get(&pair).copied()).unwrap_or_default();
        if link_quality != LinkQuality::default() {
            self.shared.counts.delayed.fetch_add(1, Ordering::Relaxed);
        }
        line.fate(&link_quality, Instant::now(), bytes, &mut self.shared.rng.lock().unwrap())
    }

    async fn take(self, read: &mut OwnedReadHalf, pieces: mpsc::UnboundedSender<Piece>) -> io::Result<()> {
        let mut line = Line::new(Instant::now());
        let window = Arc::new(Semaphore::new(UNDER_WAY));
        let mut buffer = vec![0; 64 * 1024];
        loop {
            let count = read.read(&mut buffer).await?;
            let room =
                Arc::clone(&window).acquire_many_owned(count as u32).await.map_err(io::Error::other)?;
            match self.fate(&mut line, count).await {
                Fate::Broken => {
                    self.shared.counts.broken.fetch_add(1, Ordering::Relaxed);
                    return Err(io::ErrorKind::ConnectionReset.into());
                }
                Fate::At(at) => {
                    if pieces.send((at, buffer[..count].to_vec(), room)).is_err() || count == 0 {
                        return Ok(());
                    }
                }
            }
        }
    }

    async fn give(
        mut self,
        write: &mut OwnedWriteHalf,
        mut pieces: mpsc::UnboundedReceiver<Piece>,
    ) -> io::Result<()> {
        while let Some((at, bytes, _room)) = pieces.recv().await {
            // Even a sleep that is already over waits for the next tick of the timer.
            if at > Instant::now() {
                tokio::time::sleep_until(at).await;
            }
            self.open(bytes.len()).await?;
            if bytes.is_empty() {
                return write.shutdown().await;
            }
            write.write_all(&bytes).await?;
        }
        Ok(())
    }

    async fn pump(self, mut read: OwnedReadHalf, mut write: OwnedWriteHalf) -> io::Result<()> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let take = self.clone().take(&mut read, sender);
        let give = self.give(&mut write, receiver);
        let done = tokio::try_join!(take, give);
        if done.is_err() {
            // Reset both ends at once. Buffered data is lost.
            let _ = (read.as_ref().set_zero_linger(), write.as_ref().set_zero_linger());
        }
        done.map(|_| ())
    }
}
