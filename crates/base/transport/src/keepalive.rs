//! TCP keepalive for every link. Without it, an idle link to a machine that vanished (power failure, dropped
//! NAT entry) would stay open and count against the port's link limit forever.

use std::io;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// How long a connection must be idle before the first probe.
const IDLE: Duration = Duration::from_secs(15);
const INTERVAL: Duration = Duration::from_secs(5);
/// The connection is closed after this many unanswered probes, 35 s after the last data. This matters for
/// idle links only: Raft and the gateway detect a dead peer sooner with their own pings.
const PROBES: u32 = 4;

/// Enables keepalive and disables Nagle's algorithm, so that small frames are sent at once.
pub(crate) fn prepare(tcp: &TcpStream) -> io::Result<()> {
    tcp.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(IDLE).with_interval(INTERVAL).with_retries(PROBES);
    SockRef::from(tcp).set_tcp_keepalive(&keepalive)
}
