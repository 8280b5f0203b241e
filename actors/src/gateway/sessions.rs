//! Keeps one session with every other node: accepts and dials links, checks names, and sends pings.
//!
//! In each pair of nodes, the node whose name sorts first dials. `ractor_cluster` does not detect dead peers,
//! so this module closes sessions that stop answering pings. A peer must present the name in its certificate.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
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
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use transport::{Link, PeerName, Protocol};

use super::envelope::TicketedRequest;
use super::inbox::{Inbox, InboxMessage};
use super::tickets::NO_TICKET;
use super::{Gateway, MAX_ENVELOPE_BYTES, PeerLinks, Request, call_inbox, inbox_group};
use crate::metrics::PEERS_UP;
use crate::supervisor::Child;

/// Maximum number of requests handled concurrently, across all peers.
const INBOX_LIMIT: usize = 1024;
/// A generous bound on the bytes that `ractor_cluster` adds to each message.
const FRAME_OVERHEAD: usize = 4096;
/// The part after the `@` in node names. It is not a host, but the protocol requires one.
const HOST: &str = "troupe";
/// Maximum pause between two attempts to dial a node.
const MAX_REDIAL_DELAY: Duration = Duration::from_secs(5);

struct Session {
    peer: PeerName,
    actor: ActorRef<NodeSessionMessage>,
    /// The peer's boot id. None until the session is ready.
    boot: Option<BootId>,
    misses: u32,
    /// Whether the peer has been sent its ticket, the secret that authenticates its requests.
    introduced: bool,
}

/// The open sessions, keyed by the id that `ractor_cluster` assigns to each.
#[derive(Clone, Default)]
pub(super) struct SessionTable {
    by_id: Arc<Mutex<HashMap<u64, Session>>>,
}

impl SessionTable {
    /// Returns the id of the ready session with this node name and boot id.
    pub(super) fn find(&self, name: &str, boot: BootId) -> Option<u64> {
        let fits = |s: &Session| s.peer.as_str() == name && s.boot == Some(boot);
        self.by_id.lock().iter().find(|(_, s)| fits(s)).map(|(id, _)| *id)
    }

    pub(super) fn names(&self) -> Vec<String> {
        let ready: HashSet<_> =
            self.by_id.lock().values().filter(|s| s.boot.is_some()).map(|s| s.peer.to_string()).collect();
        let mut names: Vec<_> = ready.into_iter().collect();
        names.sort();
        names
    }

    fn has(&self, name: &str) -> bool {
        self.by_id.lock().values().any(|s| s.peer.as_str() == name)
    }

    fn update_gauge(&self) {
        gauge!(PEERS_UP).set(self.by_id.lock().values().filter(|s| s.boot.is_some()).count() as f64);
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
    admitted: Arc<Mutex<HashMap<String, PeerName>>>,
    ready: Arc<Notify>,
    gateway: Gateway,
}

impl NodeEventSubscription for SessionEvents {
    fn node_session_opened(&self, session: NodeServerSessionInformation) {
        let mut admitted = self.admitted.lock();
        match admitted.remove(&session.peer_addr) {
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
        let certified = self.table.by_id.lock().get(&session.node_id).map(|s| s.peer.clone());
        let fits = matches!((&certified, parse_session_name(claimed)), (Some(peer), Some((name, _))) if peer.as_str() == name);
        if !fits {
            tracing::warn!(claimed, ?certified, "killed a session: its peer claims another name");
            self.gateway.inner.tickets.count_refusal();
            session.actor.kill();
        }
    }

    fn node_session_ready(&self, session: NodeServerSessionInformation) {
        let boot =
            session.peer_name.as_ref().and_then(|name| parse_session_name(&name.name)).map(|(_, boot)| boot);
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

fn parse_session_name(presented: &str) -> Option<(&str, BootId)> {
    let (name, boot) = presented.strip_suffix(HOST)?.strip_suffix('@')?.split_once('.')?;
    Some((name, BootId(u64::from_str_radix(boot, 16).ok()?)))
}

pub(super) fn child(gateway: Gateway, wire: PeerLinks) -> Child {
    let incoming = Arc::new(tokio::sync::Mutex::new(wire.incoming));
    Child::task("sessions", move |stop| {
        let gateway = gateway.clone();
        let dialer = wire.dialer.clone();
        let incoming = Arc::clone(&incoming);
        Box::pin(async move {
            // The lock is held until this task ends. It is free here, because the task's previous run has
            // ended.
            let mut incoming = incoming.lock().await;
            let mut manager = SessionManager::start(gateway, dialer).await?;
            let result = manager.run(&mut incoming, stop).await;
            manager.shutdown().await;
            result
        })
    })
}

struct SessionManager {
    gateway: Gateway,
    dialer: transport::Dialer,
    server: ActorRef<NodeServerMessage>,
    inbox: ActorRef<InboxMessage>,
    ended: JoinSet<&'static str>,
    admitted: Arc<Mutex<HashMap<String, PeerName>>>,
    labels: AtomicU64,
    dials: JoinSet<(NodeId, Result<Link, transport::Error>)>,
    dialing: HashSet<NodeId>,
    /// For each node: the earliest time to dial it again, and the last backoff delay.
    redial: HashMap<NodeId, (Instant, Duration)>,
    pings: JoinSet<(u64, bool)>,
    /// Notified when a session is ready.
    ready: Arc<Notify>,
}

impl Drop for SessionManager {
    /// Kills the server and inbox actors. After a panic they would keep running, and their replacements would
    /// not be found.
    fn drop(&mut self) {
        self.server.kill();
        self.inbox.kill();
    }
}

impl SessionManager {
    async fn start(gateway: Gateway, dialer: transport::Dialer) -> Result<Self, ActorProcessingErr> {
        let options = &gateway.inner.options;
        let table = gateway.inner.sessions.clone();
        table.by_id.lock().clear();
        let limit = Arc::new(Semaphore::new(INBOX_LIMIT));
        let (inbox, inbox_exit) = Actor::spawn(None, Inbox { gateway: gateway.clone(), limit }, ()).await?;
        pg::join(inbox_group(options.name.as_str(), options.boot), vec![inbox.get_cell()]);
        // The protocol requires a cookie. Security comes from the certificates.
        let cookie = "troupe".to_owned();
        let name = session_name(options.name.as_str(), options.boot);
        let isolated = Some(NodeConnectionMode::Isolated);
        let node = NodeServer::new(0, cookie, name, HOST.to_owned(), None, isolated)
            .with_listen_addr(std::net::Ipv4Addr::LOCALHOST.into())
            .with_max_inbound_frame_size((MAX_ENVELOPE_BYTES + FRAME_OVERHEAD) as u64);
        let (server, server_exit) = Actor::spawn(None, node, ()).await?;
        let admitted: Arc<Mutex<HashMap<String, PeerName>>> = Arc::default();
        let ready = Arc::new(Notify::new());
        let watcher = SessionEvents {
            table,
            admitted: Arc::clone(&admitted),
            ready: Arc::clone(&ready),
            gateway: gateway.clone(),
        };
        let subscription = Box::new(watcher);
        server.cast(NodeServerMessage::SubscribeToEvents { id: "gateway".to_owned(), subscription })?;
        let mut ended = JoinSet::new();
        ended.spawn(async move { wait_for_exit(inbox_exit, "the inbox").await });
        ended.spawn(async move { wait_for_exit(server_exit, "ractor_cluster's node server").await });
        Ok(Self {
            gateway,
            dialer,
            server,
            inbox,
            ended,
            admitted,
            labels: AtomicU64::new(0),
            dials: JoinSet::new(),
            dialing: HashSet::new(),
            redial: HashMap::new(),
            pings: JoinSet::new(),
            ready,
        })
    }

    async fn run(
        &mut self,
        incoming: &mut mpsc::Receiver<Link>,
        stop: CancellationToken,
    ) -> Result<(), ActorProcessingErr> {
        let mut tick = tokio::time::interval(self.gateway.inner.options.ping_every);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                never = faults::poll_faults_at(Point::Sessions) => match never {},
                Some(who) = self.ended.join_next() => {
                    return Err(format!("{} ended", who.unwrap_or("a part of the gateway")).into());
                }
                link = incoming.recv() => match link {
                    Some(link) => self.start_session(link, true)?,
                    None => return Err("the cluster port has closed".into()),
                },
                Some(dial) = self.dials.join_next() => {
                    let (node, dialled) = dial?;
                    self.handle_dial_result(node, dialled)?;
                }
                Some(ping) = self.pings.join_next() => {
                    let (session, alive) = ping?;
                    self.handle_ping_result(session, alive);
                }
                // Send the ticket immediately, because the peer cannot authenticate its requests without it.
                () = self.ready.notified() => self.ping_new_sessions(),
                _ = tick.tick() => {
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
        while self.ended.join_next().await.is_some() {}
        self.gateway.inner.sessions.by_id.lock().clear();
        self.gateway.inner.sessions.update_gauge();
    }

    fn start_session(&mut self, link: Link, is_server: bool) -> Result<(), ActorProcessingErr> {
        let number = self.labels.fetch_add(1, Ordering::Relaxed);
        // The label cannot be mistaken for a socket address, so a session from the plaintext listener never
        // matches it.
        let label = format!("link {number} with {}", link.peer);
        let mut admitted = self.admitted.lock();
        admitted.insert(label.clone(), link.peer.clone());
        let stream = Box::new(SessionStream { link, label });
        self.server.cast(NodeServerMessage::ConnectionOpenedExternal { stream, is_server })?;
        Ok(())
    }

    fn dial_missing(&mut self) {
        let options = self.gateway.inner.options.clone();
        let state = self.gateway.inner.replica.state();
        let now = Instant::now();
        for (id, node) in state.peers() {
            let should_dial = *id != options.me && options.name < node.name;
            let early = self.redial.get(id).is_some_and(|(at, _)| *at > now);
            if !should_dial
                || early
                || self.dialing.contains(id)
                || self.gateway.inner.sessions.has(node.name.as_str())
            {
                continue;
            }
            let Ok(expected) = node.name.as_str().parse::<PeerName>() else { continue };
            self.dialing.insert(*id);
            let dialer = self.dialer.clone();
            let addr = node.cluster_addr.clone();
            let id = *id;
            self.dials.spawn(async move {
                (id, dialer.dial(&addr, Protocol::Actors, Some(&expected), options.dial_timeout).await)
            });
        }
    }

    fn handle_dial_result(
        &mut self,
        node: NodeId,
        dialled: Result<Link, transport::Error>,
    ) -> Result<(), ActorProcessingErr> {
        self.dialing.remove(&node);
        let first = self.gateway.inner.options.ping_every;
        let pause =
            Backoff::new(first, MAX_REDIAL_DELAY).next(self.redial.get(&node).map(|(_, pause)| *pause));
        match dialled {
            Ok(link) => {
                // Wait before dialling again, in case the session does not become ready.
                self.redial.insert(node, (Instant::now() + first, first));
                self.start_session(link, false)
            }
            Err(error) => {
                tracing::debug!(%node, %error, "failed to reach a node");
                let jittered = pause.mul_f64(0.5 + rand::random::<f64>() / 2.0);
                self.redial.insert(node, (Instant::now() + jittered, pause));
                Ok(())
            }
        }
    }

    fn ping_all(&mut self) {
        let options = &self.gateway.inner.options;
        let mut silent = Vec::new();
        {
            let mut sessions = self.gateway.inner.sessions.by_id.lock();
            for (id, session) in sessions.iter_mut() {
                // Count the ping as missed until its answer resets the count. A stuck ping then counts like a
                // lost one.
                session.misses += 1;
                if session.misses > options.misses {
                    silent.push((*id, session.actor.clone(), session.peer.clone()));
                } else {
                    introduce(&self.gateway, &mut self.pings, *id, session);
                }
            }
            for (id, ..) in &silent {
                sessions.remove(id);
            }
        }
        for (_, actor, peer) in silent {
            tracing::warn!(%peer, "peer does not answer; closing its session");
            actor.kill();
        }
        self.gateway.inner.sessions.update_gauge();
    }

    /// Sends the first ping on new sessions.
    fn ping_new_sessions(&mut self) {
        let mut sessions = self.gateway.inner.sessions.by_id.lock();
        for (id, session) in sessions.iter_mut().filter(|(_, session)| !session.introduced) {
            introduce(&self.gateway, &mut self.pings, *id, session);
        }
    }

    fn handle_ping_result(&mut self, session: u64, alive: bool) {
        if alive && let Some(session) = self.gateway.inner.sessions.by_id.lock().get_mut(&session) {
            session.misses = 0;
        }
    }
}

/// Sends a ping over a ready session, and gives the peer its ticket.
fn introduce(gateway: &Gateway, pings: &mut JoinSet<(u64, bool)>, id: u64, session: &mut Session) {
    let Some(boot) = session.boot else { return };
    session.introduced = true;
    let options = &gateway.inner.options;
    let group = inbox_group(session.peer.as_str(), boot);
    let timeout = options.ping_every;
    let request = Request::Introduce { from: options.me, ticket: gateway.inner.tickets.issue(&session.peer) };
    let ticketed = TicketedRequest { ticket: NO_TICKET, request };
    pings.spawn(async move { (id, call_inbox(&group, id, &ticketed, timeout).await.is_ok()) });
}

async fn wait_for_exit(handle: tokio::task::JoinHandle<()>, name: &'static str) -> &'static str {
    // ractor logs why the actor ended, so the result is not needed.
    drop(handle.await);
    name
}
