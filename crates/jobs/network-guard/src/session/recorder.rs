//! Turns copies of a job's first packets into contacts.

use std::net::SocketAddr;
use std::time::Instant;

use domain::{ContactOrigin, ContactProtocol, NetworkRecord};
use etherparse::TcpSlice;

use super::names::Names;
use super::opening::Opening;
use super::state::{Session, Target, Unrecorded};
use crate::wire::dns;
use crate::wire::greeting::{Greeting, requested_target};
use crate::wire::packet::Packet;

/// How many names for one address a job gets from the machine's answers, so that it cannot collect those of other jobs.
const MAX_TAKEN_NAMES: usize = 4;

impl Session {
    /// Takes a packet that has left the job's network. `machine` has the answers that the whole machine has got, which
    /// are all that shows of a lookup that Docker makes for the job.
    pub(crate) fn observe(&mut self, packet: &Packet<'_>, machine: &Names, now: Instant) {
        let client = packet.from.ip();
        let server = packet.to;
        if server.port() == dns::PORT && !self.is_restricted() {
            // Over TCP, a query follows its length.
            let query = packet.payload.get(if packet.tcp.is_some() { 2 } else { 0 }..);
            if let Some(query) = query.and_then(dns::Message::parse_query) {
                self.look_up(client, &query.name);
            }
            if self.resolver.servers.contains(&server.ip()) {
                return;
            }
        }
        let host = packet.opens().then(|| self.choose_host(server, machine, now));
        match &packet.tcp {
            Some(_) if self.is_proxy(server) => {
                if let Some((host, port)) = requested_target(packet.payload) {
                    self.record_request(client, &host, port, None);
                }
            }
            Some(tcp) => self.observe_segment(packet, tcp, host, machine),
            None => {
                self.record_passed(self.origin_of(client), &host.unwrap_or_default(), server, packet.protocol)
            }
        }
    }

    /// Returns the best name for the server of a new connection, or its address.
    fn choose_host(&mut self, server: SocketAddr, machine: &Names, now: Instant) -> String {
        let address = server.ip();
        // Somebody else's answer must never open an address for a restricted job.
        if self.is_restricted() {
            return self.host_of(address);
        }
        let mut proxies = self.settings.proxies.iter().filter(|proxy| proxy.port == server.port());
        let proxy = proxies.find_map(|proxy| self.full_name(machine, address, &proxy.host));
        let own = Vec::from_iter(self.names.get(address));
        let takes_more = self.settings.takes_machine_answers && own.len() < MAX_TAKEN_NAMES;
        let name = match Vec::from_iter(machine.recent(address, now).filter(|name| !own.contains(name)))[..] {
            _ if proxy.is_some() => proxy,
            [] => machine.recent(address, now).next(),
            [new] if takes_more => Some(new),
            // Another job could otherwise plant its name in this record, and so in a proposed list.
            _ => return address.to_string(),
        };
        if let Some(name) = name {
            self.add_answer(name, address, now);
        }
        self.host_of(address)
    }

    /// `host` is there if the segment opens a connection.
    fn observe_segment(
        &mut self,
        packet: &Packet<'_>,
        tcp: &TcpSlice<'_>,
        host: Option<String>,
        machine: &Names,
    ) {
        let server = packet.to;
        let key = (packet.from, server);
        if let Some(host) = host
            && !self.unrecorded.peek(&key).is_some_and(|known| known.opening.began_with(tcp))
        {
            let origin = self.origin_of(packet.from.ip());
            let new = Unrecorded { opening: Opening::new(tcp), origin, host };
            if let Some(((_, server), old)) = self.unrecorded.push(key, new) {
                self.record_passed(old.origin, &old.host, server, ContactProtocol::Tcp);
            }
        }
        let greeted = match self.unrecorded.peek_mut(&key).and_then(|known| known.opening.add(tcp)) {
            Some(Greeting::Named(name)) => Some(name),
            None | Some(Greeting::Incomplete) if !tcp.fin() => return,
            _ => None,
        };
        let Some(Unrecorded { origin, host, .. }) = self.unrecorded.pop(&key) else { return };
        let resolved = |name: &str| {
            [&self.names, machine].into_iter().find_map(|all| self.full_name(all, server.ip(), name))
        };
        let hosts = match greeted {
            None => vec![host],
            Some(name) if name == server.ip().to_string() => vec![name],
            // A job can greet its own server with any name, so that alone must not hide where it went.
            Some(name) => resolved(&name).map_or_else(|| vec![host, name], |full| vec![full.to_owned()]),
        };
        for host in hosts {
            self.record_passed(origin.clone(), &host, server, ContactProtocol::Tcp);
        }
    }

    fn record_passed(
        &mut self,
        origin: ContactOrigin,
        host: &str,
        server: SocketAddr,
        protocol: ContactProtocol,
    ) {
        let mut result = self.judge_passed(&Target::new(server, [host]));
        if result == domain::ContactResult::Allowed && domain::is_host_name(host) {
            // A range allows the connection, but a list that blocks would refuse the lookup before it.
            result = self.judge_passed(&Target::for_lookup(host));
        }
        self.record(origin, host, server.port(), protocol, result);
    }

    /// The hosts are not masked yet.
    pub(crate) fn finish(&mut self) -> NetworkRecord {
        while let Some(((_, server), one)) = self.unrecorded.pop_lru() {
            self.record_passed(one.origin, &one.host, server, ContactProtocol::Tcp);
        }
        NetworkRecord {
            rules: self.settings.rules.clone(),
            contacts: self.journal.finish(&self.resolver),
            gaps: self.journal.gaps.iter().copied().collect(),
        }
    }
}
