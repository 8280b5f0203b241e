//! Decides which connections of a restricted job may leave.

use std::net::{IpAddr, SocketAddr};

use domain::{ContactProtocol, ContactResult, ListMode, NetworkContact, NetworkRule};
use etherparse::TcpSlice;

use super::opening::Opening;
use super::state::{Session, Target};
use crate::bridge::NAME_SERVER;
use crate::wire::dns;
use crate::wire::greeting::Greeting;
use crate::wire::packet::Packet;

const QUIC_PORT: u16 = 443;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PacketAction {
    /// The kernel passes the rest of the connection without asking.
    PassConnection,
    PassPacket,
    /// The connection goes to the guard's own name server or proxy.
    Intercept,
    /// The packet is dropped, and its sender is told so.
    Refuse,
    Drop,
}

impl Session {
    /// Takes a packet that is to leave the job's network.
    pub(crate) fn decide(&mut self, packet: &Packet<'_>) -> PacketAction {
        let server = packet.to;
        let is_name_server = server.ip() == NAME_SERVER || self.resolver.servers.contains(&server.ip());
        if is_name_server && server.port() == dns::PORT {
            // The guard's name server has no IPv6 address.
            return if server.is_ipv4() { PacketAction::Intercept } else { PacketAction::Refuse };
        }
        if packet.tcp.is_some() && self.is_proxy(server) {
            self.proxy_clients.put((packet.from, server), ());
            return PacketAction::Intercept;
        }
        if self.objection(ListMode::Block, &Target::new(server, [])).is_none() {
            return PacketAction::PassConnection;
        }
        if let Some(source) =
            self.objection(ListMode::Block, &Target::new(server, self.names.get(server.ip())))
        {
            // Other packets may be the last ones of an earlier job in this slot.
            if packet.opens() {
                self.record_packet(packet, &self.host_of(server.ip()), ContactResult::Refused(source));
            }
            return PacketAction::Refuse;
        }
        match &packet.tcp {
            Some(tcp) => self.decide_by_greeting(packet, tcp),
            // QUIC encrypts the server's name. Its clients fall back to TCP.
            None if server.port() == QUIC_PORT => PacketAction::Refuse,
            None => PacketAction::PassConnection,
        }
    }

    /// Many sites can share the address of an allowed name.
    fn decide_by_greeting(&mut self, packet: &Packet<'_>, tcp: &TcpSlice<'_>) -> PacketAction {
        let key = (packet.from, packet.to);
        if packet.opens() && !self.undecided.peek(&key).is_some_and(|known| known.began_with(tcp)) {
            self.undecided.put(key, Opening::new(tcp));
        }
        // The guard may have restarted since the handshake. Then the greeting is probably in this packet.
        let greeting = match self.undecided.get_mut(&key) {
            Some(opening) => opening.add(tcp),
            None => Some(Greeting::parse(packet.payload)),
        };
        match greeting {
            None => return PacketAction::Drop,
            Some(Greeting::Incomplete) if self.undecided.contains(&key) => return PacketAction::PassPacket,
            Some(Greeting::Named(name)) if name != packet.to.ip().to_string() => {
                let full = self.full_name(&self.names, packet.to.ip(), &name).unwrap_or(&name);
                if let Some(source) = self.objection(ListMode::Block, &Target::new(packet.to, [full])) {
                    self.record_packet(packet, &name, ContactResult::Refused(source));
                    self.unrecorded.pop(&key);
                    // The opening stays, so that the rest of the connection is refused too.
                    return PacketAction::Refuse;
                }
            }
            Some(_) => {}
        }
        self.undecided.pop(&key);
        PacketAction::PassConnection
    }

    fn record_packet(&mut self, packet: &Packet<'_>, host: &str, result: ContactResult) {
        self.record(self.origin_of(packet.from.ip()), host, packet.to.port(), packet.protocol, result);
    }

    /// Returns the proxy to which an intercepted client has connected.
    pub(crate) fn proxy_of(&self, client: SocketAddr) -> Option<SocketAddr> {
        let all = || self.proxy_clients.iter().map(|(key, ())| *key);
        // The kernel changes the client's port if two intercepted connections would otherwise look alike.
        all().find(|(known, _)| *known == client).or_else(|| all().next()).map(|(_, proxy)| proxy)
    }

    /// Returns whether the action on a request to the proxy depends on the address of its host. It does not if a
    /// list refuses the name, which therefore never reaches a name server.
    pub(crate) fn needs_address(&self, host: &str, port: u16) -> bool {
        domain::is_host_name(host)
            && self.settings.rules.0.iter().any(NetworkRule::allows_public)
            && self.allows_request(host, port, None)
    }

    /// `private` is the host's address if that is known to be private.
    pub(crate) fn allows_request(&self, host: &str, port: u16, private: Option<IpAddr>) -> bool {
        self.objection(ListMode::Block, &requested(host, port, private)).is_none()
    }

    /// Judges and records a request to the proxy.
    pub(crate) fn record_request(
        &mut self,
        client: IpAddr,
        host: &str,
        port: u16,
        private: Option<IpAddr>,
    ) -> NetworkContact {
        let result = self.judge(&requested(host, port, private));
        self.record(self.origin_of(client), host, port, ContactProtocol::Tcp, result)
    }
}

fn requested(host: &str, port: u16, private: Option<IpAddr>) -> Target<'_> {
    Target { names: vec![host], address: private.or_else(|| host.parse().ok()), port: Some(port) }
}
