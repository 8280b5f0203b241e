//! Asks the kernel which ports are open in a network namespace. Reading `/proc/net/tcp` takes a hundred times as
//! long, because it visits every connection of the machine.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use init_system::sys::namespaces;

const INET: u8 = 2;
const INET6: u8 = 10;
/// Types of netlink messages.
const ERROR: u16 = 2;
const DONE: u16 = 3;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const HEADER_BYTES: usize = 16;
/// The size of a header with a `struct inet_diag_req_v2`.
const REQUEST_BYTES: usize = 72;
/// The kernel sends at most this much at once.
const BUFFER_BYTES: usize = 32 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    Tcp = 6,
    Udp = 17,
}

/// Stays with the namespace in which it was opened.
pub struct Listeners(File);

impl Listeners {
    pub fn open() -> io::Result<Self> {
        namespaces::open_socket_diagnostics().map(Self)
    }

    /// Lists the ports at which sockets wait for clients on `localhost`.
    pub fn ports(&mut self, protocol: Protocol) -> io::Result<Vec<u16>> {
        let mut ports = self.ports_of_family(protocol, INET)?;
        // The kernel may lack IPv6.
        ports.extend(self.ports_of_family(protocol, INET6).unwrap_or_default());
        Ok(ports)
    }

    fn ports_of_family(&mut self, protocol: Protocol, family: u8) -> io::Result<Vec<u16>> {
        self.0.write_all(&request(protocol, family))?;
        let mut ports = Vec::new();
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let length = self.0.read(&mut buffer)?;
            let mut rest = &buffer[..length];
            while !rest.is_empty() {
                let (kind, body) = next_message(&mut rest).ok_or(io::ErrorKind::InvalidData)?;
                match (kind, body.first_chunk().map_or(0, |code| i32::from_ne_bytes(*code))) {
                    (DONE, 0) => return Ok(ports),
                    (DONE | ERROR, code) => return Err(io::Error::from_raw_os_error(-code)),
                    _ => ports.extend(local_port(body)),
                }
            }
        }
    }
}

fn request(protocol: Protocol, family: u8) -> Vec<u8> {
    const REQUEST_AND_DUMP: u16 = 0x301;
    const LISTENING: u32 = 1 << 10;
    const UNCONNECTED: u32 = 1 << 7;
    let mut bytes = Vec::from((REQUEST_BYTES as u32).to_ne_bytes());
    bytes.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    bytes.extend(REQUEST_AND_DUMP.to_ne_bytes());
    bytes.resize(HEADER_BYTES, 0);
    bytes.extend([family, protocol as u8, 0, 0]);
    bytes.extend(if protocol == Protocol::Tcp { LISTENING } else { UNCONNECTED }.to_ne_bytes());
    bytes.resize(REQUEST_BYTES, 0);
    bytes
}

/// Takes one message from `bytes`, and returns its type and body.
fn next_message<'a>(bytes: &mut &'a [u8]) -> Option<(u16, &'a [u8])> {
    let length = u32::from_ne_bytes(*bytes.first_chunk()?) as usize;
    let kind = u16::from_ne_bytes(*bytes.get(4..)?.first_chunk()?);
    let body = bytes.get(HEADER_BYTES..length)?;
    *bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    Some((kind, body))
}

/// Returns the port in a `struct inet_diag_msg`, if `localhost` reaches its socket.
fn local_port(socket: &[u8]) -> Option<u16> {
    let port = u16::from_be_bytes(*socket.get(4..)?.first_chunk()?);
    let address = match *socket.first()? {
        INET => IpAddr::from(*socket.get(8..)?.first_chunk::<4>()?),
        _ => IpAddr::from(*socket.get(8..)?.first_chunk::<16>()?).to_canonical(),
    };
    (address.is_unspecified() || address == Ipv4Addr::LOCALHOST || address == Ipv6Addr::LOCALHOST)
        .then_some(port)
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    #[test]
    fn only_sockets_that_wait_at_localhost_are_listed() -> io::Result<()> {
        let local = TcpListener::bind("127.0.0.1:0")?;
        let elsewhere = TcpListener::bind("127.0.0.11:0")?;
        let waiting = UdpSocket::bind("127.0.0.1:0")?;
        let connected = UdpSocket::bind("127.0.0.1:0")?;
        connected.connect(waiting.local_addr()?)?;
        let mut listeners = Listeners::open()?;
        let tcp = listeners.ports(Protocol::Tcp)?;
        assert!(tcp.contains(&local.local_addr()?.port()) && !tcp.contains(&elsewhere.local_addr()?.port()));
        let udp = listeners.ports(Protocol::Udp)?;
        assert!(
            udp.contains(&waiting.local_addr()?.port()) && !udp.contains(&connected.local_addr()?.port())
        );
        Ok(())
    }
}
