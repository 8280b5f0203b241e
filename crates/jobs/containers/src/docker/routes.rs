//! Asks the kernel for this machine's routes (`rtnetlink(7)`). `/proc` shows neither the MTU of a
//! route nor the tables that VPNs add.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read, Write};

use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

use super::subnets::Subnet;

const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
const RTM_GETLINK: u16 = 18;
const RTM_GETROUTE: u16 = 26;
const DUMP_REQUEST: u16 = 0x301;
const AF_INET: u8 = 2;
const RTN_UNICAST: u8 = 1;
const IFLA_MTU: u16 = 4;
const IFLA_LINKINFO: u16 = 18;
const IFLA_INFO_KIND: u16 = 1;
const RTA_DST: u16 = 1;
const RTA_OIF: u16 = 4;
const RTA_GATEWAY: u16 = 5;
const RTA_METRICS: u16 = 8;
const RTAX_MTU: u16 = 2;
/// The sizes of `nlmsghdr`, `ifinfomsg` and `rtmsg`.
const HEADER_BYTES: usize = 16;
const LINK_BYTES: usize = 16;
const ROUTE_BYTES: usize = 12;

struct Link {
    mtu: u32,
    is_bridge: bool,
}

/// Returns the smallest MTU of the IPv4 routes to other machines, because a job may use any of them. Blocking.
pub(super) fn smallest_mtu() -> io::Result<Option<u32>> {
    let links: HashMap<_, _> =
        dump(RTM_GETLINK, &[0; LINK_BYTES])?.iter().filter_map(|link| parse_link(link)).collect();
    Ok(ipv4_routes()?.iter().filter_map(|route| route_mtu(route, &links)).min())
}

/// Returns where the IPv4 routes of all tables lead, except for default routes. Blocking.
pub(super) fn destinations() -> io::Result<Vec<Subnet>> {
    Ok(ipv4_routes()?.iter().filter_map(|route| destination(route)).collect())
}

fn destination(message: &[u8]) -> Option<Subnet> {
    let (&[_, prefix_bits, ..], attributes) = message.split_first_chunk::<ROUTE_BYTES>()?;
    let address: [u8; 4] = *attribute(attributes, RTA_DST)?.first_chunk()?;
    Subnet::new(address.into(), prefix_bits)
}

fn ipv4_routes() -> io::Result<Vec<Vec<u8>>> {
    let mut of_ipv4 = [0; ROUTE_BYTES];
    of_ipv4[0] = AF_INET;
    dump(RTM_GETROUTE, &of_ipv4)
}

/// Returns a link with its index.
fn parse_link(message: &[u8]) -> Option<(u32, Link)> {
    let attributes = message.get(LINK_BYTES..)?;
    let kind = attribute(attributes, IFLA_LINKINFO).and_then(|info| attribute(info, IFLA_INFO_KIND));
    let mtu = number(attribute(attributes, IFLA_MTU)?)?;
    Some((number(&message[4..])?, Link { mtu, is_bridge: kind == Some(&b"bridge\0"[..]) }))
}

fn route_mtu(message: &[u8], links: &HashMap<u32, Link>) -> Option<u32> {
    let (&[_, prefix_bits, _, _, _, _, _, kind, ..], attributes) =
        message.split_first_chunk::<ROUTE_BYTES>()?;
    let link = attribute(attributes, RTA_OIF).and_then(|index| links.get(&number(index)?));
    // Such are the networks of containers. Those of jobs would keep their own MTU from ever rising again.
    let is_inner = link.is_some_and(|link| link.is_bridge)
        && prefix_bits > 0
        && attribute(attributes, RTA_GATEWAY).is_none();
    let own = attribute(attributes, RTA_METRICS).and_then(|metrics| number(attribute(metrics, RTAX_MTU)?));
    own.into_iter().chain(link.map(|link| link.mtu)).min().filter(|_| kind == RTN_UNICAST && !is_inner)
}

fn number(bytes: &[u8]) -> Option<u32> {
    bytes.first_chunk().copied().map(u32::from_ne_bytes)
}

fn short_number(bytes: &[u8]) -> Option<u16> {
    bytes.first_chunk().copied().map(u16::from_ne_bytes)
}

fn attribute(mut attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    const WITHOUT_FLAGS: u16 = 0x3fff;
    loop {
        let length = usize::from(short_number(attributes)?);
        let value = attributes.get(4..length)?;
        if short_number(&attributes[2..])? & WITHOUT_FLAGS == wanted {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

/// Returns the messages of the answer, without their headers.
fn dump(kind: u16, body: &[u8]) -> io::Result<Vec<Vec<u8>>> {
    let mut kernel =
        File::from(socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None)?);
    let length = (HEADER_BYTES + body.len()) as u32;
    let request =
        [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &DUMP_REQUEST.to_ne_bytes(), &[0; 8], body];
    kernel.write_all(&request.concat())?;
    let mut messages = Vec::new();
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let received = kernel.read(&mut buffer)?;
        let mut rest = &buffer[..received];
        while let Some(length) = number(rest).map(|length| length as usize) {
            let message = rest.get(HEADER_BYTES..length).ok_or(io::ErrorKind::InvalidData)?;
            match short_number(&rest[4..]) {
                Some(NLMSG_DONE) => return Ok(messages),
                Some(NLMSG_ERROR) => {
                    return Err(io::Error::from_raw_os_error(-number(message).unwrap_or(0).cast_signed()));
                }
                _ => messages.push(message.to_vec()),
            }
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
    }
}
