//! Finds the name and the address that fit this machine.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs as _, UdpSocket};

use domain::NodeName;
use url::Host;

/// Addresses reserved for documentation, which only a default route leads to.
pub(super) const ELSEWHERE: [&str; 2] = ["192.0.2.1:1", "[2001:db8::1]:1"];

pub(super) fn name() -> Option<NodeName> {
    node_name(&rustix::system::uname().nodename().to_string_lossy())
}

pub fn node_name(host: &str) -> Option<NodeName> {
    let name =
        host.split('.').next()?.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    format!("{name:.63}").trim_matches('-').parse().ok()
}

/// Returns the address from which this machine would reach the first of these that it has a route to. Sends no packet
/// there.
pub(super) fn address_towards(others: &[impl AsRef<str>]) -> Option<Host> {
    others.iter().filter_map(|other| other.as_ref().to_socket_addrs().ok()).flatten().find_map(|other| {
        let socket = UdpSocket::bind((all_addresses(other.is_ipv6()), 0)).ok()?;
        socket.connect(other).ok()?;
        parse_host(&socket.local_addr().ok()?.ip().to_string()).ok()
    })
}

fn all_addresses(is_ipv6: bool) -> IpAddr {
    if is_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() }
}

/// Listens on all addresses, because behind a NAT the advertised one is not the machine's own.
pub(super) fn listen_address(advertised: &Host) -> IpAddr {
    match *advertised {
        Host::Ipv4(ip) if ip.is_loopback() => ip.into(),
        Host::Ipv6(ip) if ip.is_loopback() => ip.into(),
        Host::Domain(ref name) if name == "localhost" => Ipv4Addr::LOCALHOST.into(),
        _ => all_addresses(matches!(advertised, Host::Ipv6(_))),
    }
}

pub fn parse_host(text: &str) -> Result<Host, &'static str> {
    match text.parse().map(Host::Ipv6).or_else(|_| Host::parse(text)) {
        Ok(Host::Ipv4(Ipv4Addr::UNSPECIFIED) | Host::Ipv6(Ipv6Addr::UNSPECIFIED)) => {
            Err("expected an address that others can reach")
        }
        parsed => parsed.map_err(|_| "expected a host name or an IP address, without a port"),
    }
}
