//! TCP keepalive for every link. Without it, an idle link to a machine that vanished (power failure, dropped
//! NAT entry) would stay open and hold its place on the port.

use std::io;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// How long a connection must be idle before the first probe.
const IDLE: Duration = Duration::from_secs(15);
/// The interval between two probes.
const INTERVAL: Duration = Duration::from_secs(5);
/// The connection ends after this many unanswered probes, 35 s after the last data. Raft and the gateway
/// notice sooner with pings of their own; this is for links that are not in use.
const PROBES: u32 = 4;

/// Sets the options of a link's TCP connection: keepalive, and no delay of small frames.
pub(crate) fn prepare(tcp: &TcpStream) -> io::Result<()> {
    tcp.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(IDLE).with_interval(INTERVAL).with_retries(PROBES);
    SockRef::from(tcp).set_tcp_keepalive(&keepalive)
}
