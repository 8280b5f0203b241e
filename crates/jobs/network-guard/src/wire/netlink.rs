//! The few netlink messages that the guard needs, as the kernel's `nfnetlink_log.h`, `nfnetlink_queue.h`,
//! `nfnetlink_conntrack.h` and `if_addr.h` define them. Headers have the machine's byte order, and netfilter's values the network's.

use std::io;
use std::net::IpAddr;

use ipnet::IpNet;

use super::greeting::MAX_GREETING_BYTES;

const HEADER_BYTES: usize = 16;
/// The sizes of `nfgenmsg` and `ifaddrmsg`, which come before a message's attributes.
const NETFILTER_HEADER_BYTES: usize = 4;
const ADDRESS_HEADER_BYTES: usize = 8;
/// Leaves room for the headers of IP and TCP.
const COPIED_BYTES: u32 = MAX_GREETING_BYTES as u32 + 256;
const MAX_QUEUED_PACKETS: u32 = 4096;

const LOG: i32 = libc::NFNL_SUBSYS_ULOG << 8;
const QUEUE: i32 = libc::NFNL_SUBSYS_QUEUE << 8;
// libc has no names for the messages and attributes of connection tracking.
const CT_NEW: i32 = libc::NFNL_SUBSYS_CTNETLINK << 8;
const CT_GET: i32 = CT_NEW + 1;
const CT_DELETE: i32 = CT_NEW + 2;
const CTA_TUPLE_ORIG: i32 = 1;
const CTA_MARK: i32 = 8;
const CTA_MARK_MASK: i32 = 21;
const CTA_TUPLE_IP: i32 = 1;
const CTA_IP_V4_SRC: i32 = 1;
const CTA_IP_V6_SRC: i32 = 3;

/// A packet that the kernel has logged or queued.
pub(crate) struct Captured<'a> {
    /// What a verdict refers to. 0 for a logged packet.
    pub(crate) id: u32,
    /// One of `NF_INET_*`.
    pub(crate) hook: i32,
    /// The index of the interface by which the packet leaves, if that is known yet, or else by which it came.
    pub(crate) interface: u32,
    pub(crate) bytes: &'a [u8],
}

pub(crate) enum Message<'a> {
    Packet(Captured<'a>),
    Address {
        interface: u32,
        address: IpNet,
    },
    /// A tracked connection. `tuple` names it to the kernel.
    Connection {
        client: IpAddr,
        tuple: &'a [u8],
    },
    /// The answer to a request, or the end of a list.
    Done(io::Result<()>),
}

pub(crate) fn parse(mut bytes: &[u8]) -> impl Iterator<Item = Message<'_>> {
    let messages = std::iter::from_fn(move || {
        let length = u32::from_ne_bytes(*bytes.first_chunk()?) as usize;
        let body = bytes.get(HEADER_BYTES..length)?;
        let kind = u16::from_ne_bytes([bytes[4], bytes[5]]);
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(parse_body(kind.into(), body))
    });
    messages.flatten()
}

fn parse_body(kind: i32, body: &[u8]) -> Option<Message<'_>> {
    let value = |kind| attribute(body.get(NETFILTER_HEADER_BYTES..)?, kind);
    let number = |kind| Some(u32::from_be_bytes(*value(kind)?.first_chunk()?));
    Some(match kind {
        libc::NLMSG_DONE | libc::NLMSG_ERROR => {
            Message::Done(match i32::from_ne_bytes(*body.first_chunk()?) {
                0.. => Ok(()),
                code => Err(io::Error::from_raw_os_error(-code)),
            })
        }
        _ if kind == LOG | libc::NFULNL_MSG_PACKET => Message::Packet(Captured {
            id: 0,
            hook: i32::from(*value(libc::NFULA_PACKET_HDR)?.get(2)?),
            interface: number(libc::NFULA_IFINDEX_OUTDEV).or_else(|| number(libc::NFULA_IFINDEX_INDEV))?,
            bytes: value(libc::NFULA_PAYLOAD)?,
        }),
        // Every queued packet needs a verdict, whatever it lacks.
        _ if kind == QUEUE | libc::NFQNL_MSG_PACKET => Message::Packet(Captured {
            id: number(libc::NFQA_PACKET_HDR)?,
            hook: libc::NF_INET_PRE_ROUTING,
            interface: number(libc::NFQA_IFINDEX_INDEV).unwrap_or_default(),
            bytes: value(libc::NFQA_PAYLOAD).unwrap_or_default(),
        }),
        _ if kind == i32::from(libc::RTM_NEWADDR) => {
            let ([_, prefix, _, _, index @ ..], rest) = body.split_first_chunk::<ADDRESS_HEADER_BYTES>()?;
            let address = parse_address(attribute(rest, libc::IFA_ADDRESS.into())?)?;
            Message::Address {
                interface: u32::from_ne_bytes(*index),
                address: IpNet::new(address, *prefix).ok()?,
            }
        }
        CT_NEW => {
            let tuple = value(CTA_TUPLE_ORIG)?;
            let addresses = attribute(tuple, CTA_TUPLE_IP)?;
            let client =
                attribute(addresses, CTA_IP_V4_SRC).or_else(|| attribute(addresses, CTA_IP_V6_SRC))?;
            Message::Connection { client: parse_address(client)?, tuple }
        }
        _ => return None,
    })
}

fn parse_address(octets: &[u8]) -> Option<IpAddr> {
    let ipv4 = <[u8; 4]>::try_from(octets).map(IpAddr::from);
    ipv4.or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from)).ok()
}

fn attribute(mut bytes: &[u8], wanted: i32) -> Option<&[u8]> {
    loop {
        let length = usize::from(u16::from_ne_bytes(*bytes.first_chunk()?));
        let value = bytes.get(4..length)?;
        if i32::from(u16::from_ne_bytes([bytes[2], bytes[3]])) & libc::NLA_TYPE_MASK == wanted {
            return Some(value);
        }
        bytes = bytes.get(length.next_multiple_of(4)..)?;
    }
}

fn request(kind: i32, flags: i32, body: &[u8]) -> Vec<u8> {
    let length = ((HEADER_BYTES + body.len()) as u32).to_ne_bytes();
    let flags = ((libc::NLM_F_REQUEST | flags) as u16).to_ne_bytes();
    [&length[..], &(kind as u16).to_ne_bytes(), &flags, &[0; 8], body].concat()
}

fn netfilter_request(kind: i32, flags: i32, number: u16, attributes: &[(i32, &[u8])]) -> Vec<u8> {
    let mut body = [[0, 0], number.to_be_bytes()].concat();
    for (kind, value) in attributes {
        body.extend((4 + value.len() as u16).to_ne_bytes());
        body.extend((*kind as u16).to_ne_bytes());
        body.extend(*value);
        body.resize(body.len().next_multiple_of(4), 0);
    }
    request(kind, flags, &body)
}

pub(crate) fn bind_log(group: u16) -> Vec<u8> {
    let mode = [&COPIED_BYTES.to_be_bytes()[..], &[libc::NFULNL_COPY_PACKET as u8, 0]].concat();
    let attributes = [
        (libc::NFULA_CFG_CMD, &[libc::NFULNL_CFG_CMD_BIND as u8][..]),
        (libc::NFULA_CFG_MODE, &mode),
        // By default the kernel collects packets for up to a second.
        (libc::NFULA_CFG_QTHRESH, &1_u32.to_be_bytes()),
    ];
    netfilter_request(LOG | libc::NFULNL_MSG_CONFIG, libc::NLM_F_ACK, group, &attributes)
}

pub(crate) fn bind_queue(queue: u16) -> Vec<u8> {
    let mode = [&COPIED_BYTES.to_be_bytes()[..], &[libc::NFQNL_COPY_PACKET as u8]].concat();
    let attributes = [
        (libc::NFQA_CFG_CMD, &[libc::NFQNL_CFG_CMD_BIND as u8, 0, 0, 0][..]),
        (libc::NFQA_CFG_PARAMS, &mode),
        (libc::NFQA_CFG_QUEUE_MAXLEN, &MAX_QUEUED_PACKETS.to_be_bytes()),
    ];
    netfilter_request(QUEUE | libc::NFQNL_MSG_CONFIG, libc::NLM_F_ACK, queue, &attributes)
}

/// Sends the packet through the rules again with this mark, or drops it if there is none.
pub(crate) fn verdict(queue: u16, id: u32, mark: Option<u32>) -> Vec<u8> {
    let verdict = if mark.is_some() { libc::NF_REPEAT } else { libc::NF_DROP };
    let header = [verdict.to_be_bytes(), id.to_be_bytes()].concat();
    let attributes =
        [(libc::NFQA_VERDICT_HDR, &header[..]), (libc::NFQA_MARK, &mark.unwrap_or(0).to_be_bytes())];
    netfilter_request(QUEUE | libc::NFQNL_MSG_VERDICT, 0, queue, &attributes)
}

/// Lists the connections whose mark has these bits.
pub(crate) fn list_connections(bits: u32) -> Vec<u8> {
    let bits = bits.to_be_bytes();
    netfilter_request(CT_GET, libc::NLM_F_DUMP, 0, &[(CTA_MARK, &bits), (CTA_MARK_MASK, &bits)])
}

pub(crate) fn delete_connection(client: IpAddr, tuple: &[u8]) -> Vec<u8> {
    let mut request =
        netfilter_request(CT_DELETE, libc::NLM_F_ACK, 0, &[(CTA_TUPLE_ORIG | libc::NLA_F_NESTED, tuple)]);
    let family = if client.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    request[HEADER_BYTES] = family as u8;
    request
}

pub(crate) fn list_addresses() -> Vec<u8> {
    request(libc::RTM_GETADDR.into(), libc::NLM_F_DUMP, &[0; ADDRESS_HEADER_BYTES])
}
