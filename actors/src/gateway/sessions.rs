//! Keeps one session with every other node: accepts and dials links, checks names, and sends pings.
//!
//! A *link* is a TLS connection from `transport`, and a *session* is what `ractor_cluster` runs on it. In
//! each pair of nodes, the one whose name sorts first dials. Then:
//!
//! 1. The [`SessionManager`] hands the link to `ractor_cluster`'s node server, under a unique label.
//! 2. The server reports the session's progress to [`SessionEvents`], which finds the peer's certificate by
//!    the label. It kills the session unless the peer introduces itself with the name in that certificate.
//! 3. The manager pings the ready session regularly, and closes it if answers stop. `ractor_cluster` does not
//!    detect dead peers.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use common::Backoff;
use domain::{BootId, NodeId};
use faults::Point;
use metrics::gauge;
use parking_lot::Mutex;
use ractor::{Actor, ActorProcessingErr, ActorRef, pg};
use ractor_cluster::node::{NodeConnectionMode, NodeServerSessionInformation};
use ractor_cluster::{
    BoxRead, BoxWrite, ClusterBidiStream, NodeEventSubscription, NodeServer, NodeServerMessage,
    NodeSessionMessage,
};
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use transport::{Link, PeerName, Protocol};

use super::envelope::TicketedRequest;
use super::inbox::{Inbox, InboxMessage};
use super::tickets::NO_TICKET;
use super::{Gateway, MAX_ENVELOPE_BYTES, Options, PeerLinks, Request, call_inbox, inbox_group};
use crate::metrics::PEERS_UP;
use crate::supervisor::Child;
use crate::wakeups::ticker;

/// Maximum number of requests handled concurrently, across all peers.
const INBOX_LIMIT: usize = 1024;
/// A generous bound on the bytes that `ractor_cluster` adds to each message.
const FRAME_OVERHEAD: usize = 4096;
/// The part after the `@` in node names. It is not a host, but the protocol requires one.
const HOST: &str = "troupe";
/// Maximum pause between two tries to dial a node.
const MAX_REDIAL_DELAY: Duration = Duration::from_secs(5);

/// `ractor_cluster`'s number for a session, which it calls `node_id`.
pub(super) type SessionId = u64;

/// The links that were handed to the node server and have no session yet: each one's label, and its peer's
/// certified name.
type PendingLinks = Arc<Mutex<HashMap<String, PeerName>>>;

struct Session {
    peer: PeerName,
    actor: ActorRef<NodeSessionMessage>,
    /// The peer's boot id. None until the session is ready.
    boot: Option<BootId>,
    /// Pings since the last answer.
    misses: u32,
    /// Whether the peer has been sent its ticket, the secret that authenticates its requests.
    introduced: bool,
}

impl Session {
    fn is_ready(&self) -> bool {
        self.boot.is_some()
    }
}

/// The open sessions. Clones share them.
#[derive(Clone, Default)]
pub(super) struct SessionTable {
    by_id: Arc<Mutex<HashMap<SessionId, Session>>>,
}

impl SessionTable {
    /// Returns the id of the ready session with this node name and boot id.
    pub(super) fn find(&self, name: &str, boot: BootId) -> Option<SessionId> {
        let sessions = self.by_id.lock();
        let (id, _) = sessions
            .iter()
            .find(|(_, session)| session.peer.as_str() == name && session.boot == Some(boot))?;
        Some(*id)
    }

    /// Returns the sorted names of the peers that have a ready session.
    pub(super) fn names(&self) -> Vec<String> {
        let sessions = self.by_id.lock();
        let ready = sessions.values().filter(|session| session.is_ready());
        let names: BTreeSet<_> = ready.map(|session| session.peer.to_string()).collect();
        names.into_iter().collect()
    }

    /// Returns whether there is a session with this peer, ready or not.
    fn has(&self, name: &str) -> bool {
        self.by_id.lock().values().any(|session| session.peer.as_str() == name)
    }

    fn update_gauge(&self) {
        let sessions = self.by_id.lock();
        gauge!(PEERS_UP).set(sessions.values().filter(|session| session.is_ready()).count() as f64);
    }
}

/// Adapts a link to the stream trait of `ractor_cluster`. Session events carry the label, which maps the
/// session back to the peer's certificate.
struct SessionStream {
    link: Link,
    label: String,
}

impl ClusterBidiStream for SessionStream {
    fn split(self: Box<Self>) -> (BoxRead, BoxWrite) {
        let (read, write) = tokio::io::split(self.link.stream);
        (Box::new(read), Box::new(write))
    }

    fn peer_label(&self) -> Option<String> {
        Some(self.label.clone())
    }
}

/// Receives session events. It runs inside ractor_cluster's node server, so it must not block.
struct SessionEvents {
    table: SessionTable,
    pending_links: PendingLinks,
    ready: Arc<Notify>,
    gateway: Gateway,
}

impl NodeEventSubscription for SessionEvents {
    fn node_session_opened(&self, session: NodeServerSessionInformation) {
        let mut pending_links = self.pending_links.lock();
        // For a session on a link, `peer_addr` is the label.
        match pending_links.remove(&session.peer_addr) {
            Some(peer) => {
                let record = Session { peer, actor: session.actor, boot: None, misses: 0, introduced: false };
                self.table.by_id.lock().insert(session.node_id, record);
            }
            None => {
                tracing::warn!(remote = session.peer_addr, "killed a session that did not use a link");
                session.actor.kill();
            }
        }
    }

    fn node_session_disconnected(&self, session: NodeServerSessionInformation) {
        if let Some(gone) = self.table.by_id.lock().remove(&session.node_id) {
            tracing::info!(peer = %gone.peer, "session closed");
        }

        self.table.update_gauge();
    }

    fn node_session_authenticated(&self, session: NodeServerSessionInformation) {
        let claimed = session.peer_name.as_ref().map_or("", |name| name.name.as_str());
        let certified = self.table.by_id.lock().get(&session.node_id).map(|record| record.peer.clone());
        let claimed_name = parse_session_name(claimed).map(|(name, _)| name);

        let is_genuine = certified.as_ref().is_some_and(|peer| Some(peer.as_str()) == claimed_name);
        if !is_genuine {
            tracing::warn!(claimed, ?certified, "killed a session: its peer claims another name");
            self.gateway.inner.tickets.count_refusal();
            session.actor.kill();
        }
    }

    fn node_session_ready(&self, session: NodeServerSessionInformation) {
        let presented = session.peer_name.as_ref().and_then(|name| parse_session_name(&name.name));
        let boot = presented.map(|(_, boot)| boot);
        if let Some(record) = self.table.by_id.lock().get_mut(&session.node_id) {
            tracing::info!(peer = %record.peer, "session ready");
            record.boot = boot;
            record.misses = 0;
        }

        self.table.update_gauge();
        self.ready.notify_one();
    }
}

/// Returns the name that a node presents to its peers. It includes the boot id, so that a restarted node is
/// never mistaken for its earlier process.
fn session_name(name: &str, boot: BootId) -> String {
    format!("{name}.{:016x}", boot.0)
}

/// Parses `NAME.BOOT@HOST`, which `ractor_cluster` makes of a [`session_name`].
fn parse_session_name(presented: &str) -> Option<(&str, BootId)> {
    let (name, boot) = presented.strip_suffix(HOST)?.strip_suffix('@')?.split_once('.')?;
    Some((name, BootId(u64::from_str_radix(boot, 16).ok()?)))
}

/// Builds the supervised task that keeps the sessions.
pub(super) fn child(gateway: Gateway, links: PeerLinks) -> Child {
    let incoming = Arc::new(tokio::sync::Mutex::new(links.incoming));
    Child::task("sessions", move |stop| {
        let gateway = gateway.clone();
        let dialer = links.dialer.clone();
        let incoming = Arc::clone(&incoming);
        Box::pin(async move {
            // The lock only hands the receiver from one start of this task to the next, so nobody waits for
            // it.
            let mut incoming = incoming.lock().await;

            let mut manager = SessionManager::start(gateway, dialer).await?;
            let result = manager.run(&mut incoming, stop).await;
            manager.shutdown().await;
            result
        })
    })
}

/// Which side has opened a link.
#[derive(PartialEq, Eq)]
enum Direction {
    Incoming,
    Outgoing,
}

/// When a node may be dialled again.
struct Redial {
    not_before: Instant,
    /// The last backoff, without jitter.
    backoff: Duration,
}

struct EndedPing {
    session: SessionId,
    was_answered: bool,
}

struct SessionManager {
    gateway: Gateway,
    dialer: transport::Dialer,
    server: ActorRef<NodeServerMessage>,
    inbox: ActorRef<InboxMessage>,
    /// Yields the name of the server or the inbox when that actor has ended.
    actor_exits: JoinSet<&'static str>,
    pending_links: PendingLinks,
    next_link_number: u64,
    dials: JoinSet<(NodeId, Result<Link, transport::Error>)>,
    /// The nodes that have a task in `dials`.
    dialing: HashSet<NodeId>,
    redials: HashMap<NodeId, Redial>,
    pings: JoinSet<EndedPing>,
    /// Notified when a session is ready.
    ready: Arc<Notify>,
}

impl Drop for SessionManager {
    /// Kills the server and inbox actors. After a panic of the manager they would keep running, and other
    /// nodes would not find the actors that the restarted manager starts.
    fn drop(&mut self) {
        self.server.kill();
        self.inbox.kill();
    }
}

impl SessionManager {
    /// Starts the inbox and the node server, and subscribes to the events of sessions.
    async fn start(gateway: Gateway, dialer: transport::Dialer) -> Result<Self, ActorProcessingErr> {
        let options = &gateway.inner.options;
        let table = gateway.inner.sessions.clone();
        table.by_id.lock().clear();

        let limit = Arc::new(Semaphore::new(INBOX_LIMIT));
        let (inbox, inbox_exit) = Actor::spawn(None, Inbox { gateway: gateway.clone(), limit }, ()).await?;
        pg::join(inbox_group(options.name.as_str(), options.boot), vec![inbox.get_cell()]);

        let (server, server_exit) = Actor::spawn(None, node_server(options), ()).await?;
        let pending_links = PendingLinks::default();
        let ready = Arc::new(Notify::new());
        let events = SessionEvents {
            table,
            pending_links: Arc::clone(&pending_links),
            ready: Arc::clone(&ready),
            gateway: gateway.clone(),
        };
        let subscription = Box::new(events);
        server.cast(NodeServerMessage::SubscribeToEvents { id: "gateway".to_owned(), subscription })?;

        let mut actor_exits = JoinSet::new();
        actor_exits.spawn(wait_for_exit(inbox_exit, "the inbox"));
        actor_exits.spawn(wait_for_exit(server_exit, "ractor_cluster's node server"));

        Ok(Self {
            gateway,
            dialer,
            server,
            inbox,
            actor_exits,
            pending_links,
            next_link_number: 0,
            dials: JoinSet::new(),
            dialing: HashSet::new(),
            redials: HashMap::new(),
            pings: JoinSet::new(),
            ready,
        })
    }

    async fn run(
        &mut self,
        incoming: &mut mpsc::Receiver<Link>,
        stop: CancellationToken,
    ) -> Result<(), ActorProcessingErr> {
        let mut ticker = ticker(self.gateway.inner.options.ping_every);

        loop {
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                never = faults::poll_faults_at(Point::Sessions) => match never {},
                Some(who) = self.actor_exits.join_next() => {
                    return Err(format!("{} ended", who.unwrap_or("a part of the gateway")).into());
                }
                link = incoming.recv() => match link {
                    Some(link) => self.start_session(link, Direction::Incoming)?,
                    None => return Err("the cluster port has closed".into()),
                },
                Some(dial) = self.dials.join_next() => {
                    let (node, dialled) = dial?;
                    self.handle_dial_result(node, dialled)?;
                }
                Some(ended) = self.pings.join_next() => self.handle_ping_result(ended?),
                // Send the ticket immediately, because the peer cannot authenticate its requests without it.
                () = self.ready.notified() => self.ping_new_sessions(),
                _ = ticker.tick() => {
                    self.dial_missing();
                    self.ping_all();
                }
            }
        }
    }

    async fn shutdown(mut self) {
        self.dials.shutdown().await;
        self.pings.shutdown().await;

        // An error only means that the actor had already stopped.
        drop(self.server.stop_and_wait(None, None).await);
        drop(self.inbox.stop_and_wait(None, None).await);
        while self.actor_exits.join_next().await.is_some() {}

        self.gateway.inner.sessions.by_id.lock().clear();
        self.gateway.inner.sessions.update_gauge();
    }

    fn start_session(&mut self, link: Link, direction: Direction) -> Result<(), ActorProcessingErr> {
        // The label cannot be mistaken for a socket address, so a session from the plaintext listener never
        // matches it.
        let label = format!("link {} with {}", self.next_link_number, link.peer);
        self.next_link_number += 1;

        let mut pending_links = self.pending_links.lock();
        pending_links.insert(label.clone(), link.peer.clone());

        let stream = Box::new(SessionStream { link, label });
        let is_server = direction == Direction::Incoming;
        self.server.cast(NodeServerMessage::ConnectionOpenedExternal { stream, is_server })?;
        Ok(())
    }

    /// Dials the peers that have no session, and that this node is to dial.
    fn dial_missing(&mut self) {
        let options = &self.gateway.inner.options;
        let state = self.gateway.inner.replica.state();
        let now = Instant::now();

        for (&id, node) in state.peers() {
            let is_ours_to_dial = id != options.me && options.name < node.name;
            let must_wait = self.dialing.contains(&id)
                || self.redials.get(&id).is_some_and(|redial| redial.not_before > now);
            if !is_ours_to_dial || must_wait || self.gateway.inner.sessions.has(node.name.as_str()) {
                continue;
            }
            let Ok(expected_name) = node.name.as_str().parse::<PeerName>() else { continue };

            self.dialing.insert(id);
            let dialer = self.dialer.clone();
            let addr = node.cluster_addr.clone();
            let timeout = options.dial_timeout;
            self.dials.spawn(async move {
                (id, dialer.dial(&addr, Protocol::Actors, Some(&expected_name), timeout).await)
            });
        }
    }

    fn handle_dial_result(
        &mut self,
        node: NodeId,
        dialled: Result<Link, transport::Error>,
    ) -> Result<(), ActorProcessingErr> {
        self.dialing.remove(&node);
        let first_backoff = self.gateway.inner.options.ping_every;

        match dialled {
            Ok(link) => {
                // Wait before dialling again, in case the session does not become ready.
                let redial = Redial { not_before: Instant::now() + first_backoff, backoff: first_backoff };
                self.redials.insert(node, redial);
                self.start_session(link, Direction::Outgoing)
            }
            Err(error) => {
                tracing::debug!(%node, %error, "failed to reach a node");
                let last_backoff = self.redials.get(&node).map(|redial| redial.backoff);
                let backoff = Backoff::new(first_backoff, MAX_REDIAL_DELAY).next(last_backoff);
                let jittered = backoff.mul_f64(0.5 + rand::random::<f64>() / 2.0);
                self.redials.insert(node, Redial { not_before: Instant::now() + jittered, backoff });
                Ok(())
            }
        }
    }

    /// Pings every session, and closes those that have missed too many pings.
    fn ping_all(&mut self) {
        let max_misses = self.gateway.inner.options.misses;

        let mut sessions = self.gateway.inner.sessions.by_id.lock();
        for (id, session) in sessions.iter_mut() {
            // Count the ping as missed until its answer resets the count. A stuck ping then counts like a
            // lost one.
            session.misses += 1;
            if session.misses <= max_misses {
                ping(&self.gateway, &mut self.pings, *id, session);
            }
        }
        let silent: Vec<_> = sessions.extract_if(|_, session| session.misses > max_misses).collect();
        drop(sessions);

        for (_, Session { peer, actor, .. }) in silent {
            tracing::warn!(%peer, "peer does not answer; closing its session");
            actor.kill();
        }
        self.gateway.inner.sessions.update_gauge();
    }

    /// Sends the first ping on new sessions.
    fn ping_new_sessions(&mut self) {
        let mut sessions = self.gateway.inner.sessions.by_id.lock();
        for (id, session) in sessions.iter_mut().filter(|(_, session)| !session.introduced) {
            ping(&self.gateway, &mut self.pings, *id, session);
        }
    }

    fn handle_ping_result(&mut self, ended: EndedPing) {
        if ended.was_answered
            && let Some(session) = self.gateway.inner.sessions.by_id.lock().get_mut(&ended.session)
        {
            session.misses = 0;
        }
    }
}

/// Configures `ractor_cluster`'s server. Its own listener cannot be switched off, so it gets any free port on
/// the loopback address.
fn node_server(options: &Options) -> NodeServer {
    let any_port = 0;
    // The protocol requires a cookie. Security comes from the certificates and the encryption of the links.
    let cookie = "troupe".to_owned();
    let encryption = None;
    let name = session_name(options.name.as_str(), options.boot);
    let mode = Some(NodeConnectionMode::Isolated);

    NodeServer::new(any_port, cookie, name, HOST.to_owned(), encryption, mode)
        .with_listen_addr(std::net::Ipv4Addr::LOCALHOST.into())
        .with_max_inbound_frame_size((MAX_ENVELOPE_BYTES + FRAME_OVERHEAD) as u64)
}

/// Pings a session if it is ready. Every ping is an introduction, which gives the peer its ticket.
fn ping(gateway: &Gateway, pings: &mut JoinSet<EndedPing>, id: SessionId, session: &mut Session) {
    let Some(boot) = session.boot else { return };
    session.introduced = true;

    let options = &gateway.inner.options;
    let group = inbox_group(session.peer.as_str(), boot);
    let timeout = options.ping_every;
    let request = Request::Introduce { from: options.me, ticket: gateway.inner.tickets.issue(&session.peer) };
    // The receiver checks no ticket for an introduction.
    let ticketed = TicketedRequest { ticket: NO_TICKET, request };

    pings.spawn(async move {
        let was_answered = call_inbox(&group, id, &ticketed, timeout).await.is_ok();
        EndedPing { session: id, was_answered }
    });
}

async fn wait_for_exit(handle: tokio::task::JoinHandle<()>, name: &'static str) -> &'static str {
    // ractor logs why the actor ended, so the result is not needed.
    drop(handle.await);
    name
}
