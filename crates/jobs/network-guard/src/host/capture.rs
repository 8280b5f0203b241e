//! Reads the packets that the kernel logs and queues, and passes each to the session of its bridge.

use std::io::{self, ErrorKind, Read};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use domain::RecordGap;
use parking_lot::Mutex;
use socket2::{SockRef, Socket};
use tokio::io::Interest;

use super::channel::{Channel, is_overflow};
use super::error::{GuardError, failed_to};
use super::helper::Helper;
use super::interfaces::{BUFFER_BYTES, Interfaces, Scope};
use super::iptables;
use crate::bridge::RESTRICTED_PREFIX;
use crate::registry::{SharedRegistry, Watched};
use crate::session::{Names, PacketAction};
use crate::wire::dns;
use crate::wire::netlink::{self, Captured, Message};
use crate::wire::packet::Packet;

/// More packets than the log's socket can hold. The limit ends a read that a job could keep going for ever.
const MAX_BACKLOG: usize = 32 * 1024;
/// How many packets are handled before other tasks get their turn.
const BATCH: usize = 64;
const LIST_ADDRESSES: &str = "list the machine's addresses";

pub(super) fn kernel_has_ipv6() -> bool {
    std::path::Path::new("/proc/sys/net/ipv6").exists()
}

/// Whoever reads the log holds this, so that the packets keep their order.
struct LogReader {
    buffer: Vec<u8>,
    machine_answers: Names,
}

pub(crate) struct Capture {
    pub(super) log: Channel,
    pub(super) queue: Channel,
    conntrack: Channel,
    registry: SharedRegistry,
    reader: Mutex<LogReader>,
    interfaces: Mutex<Interfaces>,
    /// These send refusals in the server's name.
    raw_ipv4: Socket,
    raw_ipv6: Option<Socket>,
}

impl Capture {
    pub(super) async fn open(
        helper: &Helper,
        number: u16,
        registry: SharedRegistry,
    ) -> Result<Self, GuardError> {
        let routes = helper.open(libc::AF_NETLINK, libc::SOCK_RAW, libc::NETLINK_ROUTE).await?;
        let open_raw = |family| helper.open(family, libc::SOCK_RAW, libc::IPPROTO_RAW);
        let raw_ipv4 = open_raw(libc::AF_INET).await?;
        let raw_ipv6 = if kernel_has_ipv6() { Some(open_raw(libc::AF_INET6).await?) } else { None };
        let mut log = Channel::open(helper, 0).await?;
        let mut queue = Channel::open(helper, 1).await?;
        let conntrack = Channel::open(helper, 2).await?;
        log.bind(helper, number, netlink::bind_log)
            .await?
            .map_err(failed_to("use the kernel's nfnetlink_log"))?;
        queue
            .bind(helper, number, netlink::bind_queue)
            .await?
            .map_err(failed_to("use the kernel's nfnetlink_queue"))?;
        let interfaces = Mutex::new(Interfaces::new(routes).map_err(failed_to(LIST_ADDRESSES))?);
        let reader =
            Mutex::new(LogReader { buffer: vec![0; BUFFER_BYTES], machine_answers: Names::default() });
        Ok(Self { log, queue, conntrack, registry, reader, interfaces, raw_ipv4, raw_ipv6 })
    }

    pub(super) fn has_ipv6(&self) -> bool {
        self.raw_ipv6.is_some()
    }

    /// Returns the restricted attempt that has a container with this address.
    pub(super) fn find_client(&self, client: IpAddr) -> Option<Arc<Watched>> {
        let is_restricted = |name: &String| name.starts_with(RESTRICTED_PREFIX);
        let bridge = self.interfaces.lock().around(client).map(|one| one.name.clone()).find(is_restricted)?;
        self.registry.lock().attempts.get(&bridge).cloned()
    }

    /// Makes the kernel forget the connections that earlier jobs on this bridge were allowed. Their servers could keep
    /// them alive for the next job, which gets the same address.
    pub(super) async fn forget_connections(&self, helper: &Helper, bridge: &str) -> Result<(), GuardError> {
        const ACTION: &str = "forget the connections of earlier jobs";
        let Some(interface) = self.interfaces.lock().find(bridge).map_err(failed_to(LIST_ADDRESSES))? else {
            return Ok(());
        };
        let mut deletions = Vec::new();
        let take = |message: Message<'_>| {
            if let Message::Connection { client, tuple } = message
                && interface.scope(client) == Scope::Neighbour
            {
                deletions.push(netlink::delete_connection(client, tuple));
            }
        };
        self.conntrack
            .ask(helper, netlink::list_connections(iptables::PASSED), take)
            .await?
            .map_err(failed_to(ACTION))?;
        for deletion in deletions {
            match self.conntrack.ask(helper, deletion, |_| {}).await? {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                deleted => deleted.map_err(failed_to(ACTION))?,
            }
        }
        Ok(())
    }

    fn locate(
        &self,
        captured: &Captured<'_>,
        packet: &Packet<'_>,
    ) -> io::Result<Option<(Arc<Watched>, Scope)>> {
        let Some(interface) = self.interfaces.lock().get(captured.interface)? else { return Ok(None) };
        let watched = self.registry.lock().attempts.get(&interface.name).cloned();
        Ok(watched.map(|watched| (watched, interface.scope(packet.to.ip()))))
    }

    pub(super) async fn serve_log(&self) -> Result<(), GuardError> {
        loop {
            let read = self.log.socket.async_io(Interest::READABLE, || self.read_log(BATCH)).await;
            read.map_err(failed_to("read logged packets"))?;
            tokio::task::yield_now().await;
        }
    }

    /// Takes in the packets that the kernel has logged so far.
    pub(crate) fn catch_up(&self) {
        if self.read_log(MAX_BACKLOG).is_err_and(|error| error.kind() != ErrorKind::WouldBlock) {
            self.registry.lock().add_gap(RecordGap::Overload);
        }
    }

    /// Fails with `WouldBlock` once it has read everything.
    fn read_log(&self, limit: usize) -> io::Result<()> {
        let LogReader { buffer, machine_answers } = &mut *self.reader.lock();
        for _ in 0..limit {
            let length = match (&*SockRef::from(&self.log.socket)).read(buffer) {
                Err(error) if is_overflow(&error) => {
                    self.registry.lock().add_gap(RecordGap::Overload);
                    continue;
                }
                read => read?,
            };
            for message in netlink::parse(&buffer[..length]) {
                if let Message::Packet(captured) = message {
                    self.observe(&captured, machine_answers)?;
                }
            }
        }
        Ok(())
    }

    fn observe(&self, captured: &Captured<'_>, machine_answers: &mut Names) -> io::Result<()> {
        let Some(packet) = Packet::parse(captured.bytes) else { return Ok(()) };
        let now = Instant::now();
        let lookup = || dns::Message::parse(packet.payload);
        if captured.hook == libc::NF_INET_LOCAL_IN {
            if let Some(answer) = lookup() {
                answer.addresses().for_each(|address| machine_answers.add(&answer.name, address, now));
            }
            return Ok(());
        }
        let Some((watched, scope)) = self.locate(captured, &packet)? else { return Ok(()) };
        let mut session = watched.session.lock();
        match scope {
            _ if captured.hook == libc::NF_INET_POST_ROUTING => {
                if let Some(answer) = lookup() {
                    answer.addresses().for_each(|address| session.add_answer(&answer.name, address, now));
                }
            }
            // Podman's name server is there. It is also asked for the job's services, whose names have no dot.
            Scope::Gateway if packet.to.port() == dns::PORT && !session.is_restricted() => {
                let is_outside =
                    |query: &dns::Message<'_>| query.name.trim_end_matches(".dns.podman").contains('.');
                if let Some(query) = lookup().filter(is_outside) {
                    session.look_up(packet.from.ip(), query.name.trim_end_matches(".dns.podman"));
                }
            }
            Scope::Gateway | Scope::Outside => session.observe(&packet, machine_answers, now),
            Scope::Neighbour | Scope::Group => {}
        }
        Ok(())
    }

    pub(super) async fn serve_queue(&self, helper: &Helper) -> Result<(), GuardError> {
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let length = self.queue.receive(&mut buffer).await?;
            // The kernel also reports verdicts that came after their bridge was removed. They do no harm.
            for message in netlink::parse(&buffer[..length]) {
                let Message::Packet(captured) = message else { continue };
                let mark = iptables::mark(self.decide(&captured).map_err(failed_to(LIST_ADDRESSES))?);
                self.queue.send(helper, netlink::verdict(self.queue.number, captured.id, mark)).await?;
            }
        }
    }

    fn decide(&self, captured: &Captured<'_>) -> io::Result<PacketAction> {
        let Some(packet) = Packet::parse(captured.bytes) else { return Ok(PacketAction::Drop) };
        let action = match self.locate(captured, &packet)? {
            // A restarted node may not have adopted the attempt yet.
            None => PacketAction::Drop,
            Some((_, Scope::Neighbour)) => PacketAction::PassConnection,
            // The machine would take these: its firewall leaves DNS open, and TCP ports of `runner.reachable`.
            Some((_, Scope::Group)) if packet.tcp.is_some() || packet.to.port() == dns::PORT => {
                PacketAction::Drop
            }
            Some((_, Scope::Group)) => PacketAction::PassPacket,
            Some((watched, Scope::Gateway | Scope::Outside)) => watched.session.lock().decide(&packet),
        };
        if action == PacketAction::Refuse
            && let Some(refusal) = packet.refusal()
            && let Some(raw) =
                if packet.from.is_ipv4() { Some(&self.raw_ipv4) } else { self.raw_ipv6.as_ref() }
        {
            // If this fails, the sender tries again.
            let _sent = raw.send_to(&refusal, &SocketAddr::new(packet.from.ip(), 0).into());
        }
        Ok(action)
    }
}
