//! Reads an IP packet, and builds the answer that refuses it.

use std::net::{IpAddr, SocketAddr};

use domain::ContactProtocol;
use etherparse::{
    Icmpv4Type, Icmpv6Type, LaxNetSlice, LaxSlicedPacket, PacketBuilder, TcpSlice, TransportSlice, icmpv4,
    icmpv6,
};

/// How much of a refused packet an ICMP error quotes.
const QUOTED_BYTES: usize = 128;
const HOP_LIMIT: u8 = 64;

pub(crate) struct Packet<'a> {
    /// The ports are 0 for a protocol without ports.
    pub(crate) from: SocketAddr,
    pub(crate) to: SocketAddr,
    pub(crate) protocol: ContactProtocol,
    pub(crate) tcp: Option<TcpSlice<'a>>,
    pub(crate) payload: &'a [u8],
    bytes: &'a [u8],
}

impl<'a> Packet<'a> {
    /// Also takes a packet whose end was cut off.
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let sliced = LaxSlicedPacket::from_ip(bytes).ok()?;
        let [from, to] = match sliced.net? {
            LaxNetSlice::Ipv4(ip) => [ip.header().source(), ip.header().destination()].map(IpAddr::from),
            LaxNetSlice::Ipv6(ip) => [ip.header().source(), ip.header().destination()].map(IpAddr::from),
            LaxNetSlice::Arp(_) => return None,
        };
        let packet = |protocol, [from_port, to_port]: [u16; 2], payload, tcp| Self {
            from: SocketAddr::new(from, from_port),
            to: SocketAddr::new(to, to_port),
            protocol,
            tcp,
            payload,
            bytes,
        };
        Some(match sliced.transport {
            Some(TransportSlice::Tcp(tcp)) => packet(
                ContactProtocol::Tcp,
                [tcp.source_port(), tcp.destination_port()],
                tcp.payload(),
                Some(tcp),
            ),
            Some(TransportSlice::Udp(udp)) => {
                packet(ContactProtocol::Udp, [udp.source_port(), udp.destination_port()], udp.payload(), None)
            }
            _ => packet(ContactProtocol::Other, [0, 0], &[], None),
        })
    }

    /// Returns whether this can be the first packet of a connection.
    pub(crate) fn opens(&self) -> bool {
        self.tcp.as_ref().is_none_or(|tcp| tcp.syn() && !tcp.ack())
    }

    /// Builds what a closed port answers, so that the sender fails at once. A reset gets no answer.
    pub(crate) fn refusal(&self) -> Option<Vec<u8>> {
        let ip = match (self.to.ip(), self.from.ip()) {
            (IpAddr::V4(from), IpAddr::V4(to)) => PacketBuilder::ipv4(from.octets(), to.octets(), HOP_LIMIT),
            (IpAddr::V6(from), IpAddr::V6(to)) => PacketBuilder::ipv6(from.octets(), to.octets(), HOP_LIMIT),
            _ => return None,
        };
        let quoted = &self.bytes[..self.bytes.len().min(QUOTED_BYTES)];
        let mut answer = Vec::new();
        let written = match &self.tcp {
            Some(tcp) if tcp.rst() => return None,
            Some(tcp) if tcp.ack() => ip
                .tcp(self.to.port(), self.from.port(), tcp.acknowledgment_number(), 0)
                .rst()
                .write(&mut answer, &[]),
            Some(tcp) => {
                let next = tcp.sequence_number().wrapping_add(1);
                ip.tcp(self.to.port(), self.from.port(), 0, 0).rst().ack(next).write(&mut answer, &[])
            }
            None if self.to.is_ipv4() => {
                let closed = Icmpv4Type::DestinationUnreachable(icmpv4::DestUnreachableHeader::Port);
                ip.icmpv4(closed).write(&mut answer, quoted)
            }
            None => {
                let closed = Icmpv6Type::DestinationUnreachable(icmpv6::DestUnreachableCode::Port);
                ip.icmpv6(closed).write(&mut answer, quoted)
            }
        };
        written.ok().map(|()| answer)
    }
}
