//! Connects to a server from this machine, and tells at which stage that fails.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use futures::future::select_ok;
use tokio::net::{TcpStream, lookup_host};

use super::finding::{Check, Finding, PATIENCE, read_text, within};
use super::routes::{self, OVERLAP_REMEDY};

pub const RESOLVER_FILE: &str = "/etc/resolv.conf";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const SLOW_LOOKUP: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("cannot resolve its name: {0}")]
    Name(String),
    #[error("{0} refuses the connection")]
    Refused(SocketAddr),
    #[error("timed out connecting")]
    Silence,
    #[error("cannot connect: {0}")]
    Route(ErrorKind),
    #[error("its address lies in Docker's network {0}")]
    Overlap(String),
}

impl Obstacle {
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::Name(_) => "correct the name, or the name servers in /etc/resolv.conf",
            Self::Refused(_) => {
                "start that server, or correct the address, /etc/hosts or a firewall that rejects it"
            }
            Self::Silence => "check that the server is up, and open the port in each firewall on the way",
            Self::Route(_) => {
                "check the address, the default route (`ip route`) and the firewalls on the way"
            }
            Self::Overlap(_) => OVERLAP_REMEDY,
        }
    }
}

/// Who calls a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Caller {
    Jobs,
    /// The node, and the jobs of some workflows.
    SomeJobs,
    Node,
}

#[derive(Debug, Clone)]
pub struct Contact {
    pub caller: Caller,
    /// `HOST:PORT`.
    pub server: String,
    pub lookup: Duration,
    pub result: Result<SocketAddr, Obstacle>,
    /// Whether the server is on this machine.
    pub is_local: bool,
}

impl Contact {
    pub fn has_name(&self) -> bool {
        self.server.parse::<SocketAddr>().is_err() && !self.server.starts_with("localhost:")
    }
}

pub async fn contact(server: String) -> Contact {
    let started = Instant::now();
    let found = within(PATIENCE, lookup_host(server.clone())).await.map(Vec::from_iter);
    let lookup = started.elapsed();
    let is_local = found.iter().flatten().any(|address| is_own(address.ip()));
    let result = match found {
        Ok(addresses) => connect(&addresses).await,
        Err(why) => Err(Obstacle::Name(why)),
    };
    Contact { caller: Caller::Node, server, lookup, result, is_local }
}

pub fn is_own(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

async fn connect(addresses: &[SocketAddr]) -> Result<SocketAddr, Obstacle> {
    let first = *addresses.first().ok_or_else(|| Obstacle::Name("it has no address".to_owned()))?;
    let tries = addresses.iter().map(|&to| Box::pin(async move { TcpStream::connect(to).await.map(|_| to) }));
    let obstacle = match tokio::time::timeout(CONNECT_TIMEOUT, select_ok(tries)).await {
        Ok(Ok((address, _))) => return Ok(address),
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
            return Err(Obstacle::Refused(first));
        }
        Ok(Err(error)) => Obstacle::Route(error.kind()),
        Err(_) => Obstacle::Silence,
    };
    let routes = routes::parse(&read_text(routes::FILE));
    let hiding = routes.iter().find(|route| route.is_of_docker() && route.contains(first.ip()));
    Err(hiding.filter(|_| !is_own(first.ip())).map_or(obstacle, |route| Obstacle::Overlap(route.to_string())))
}

/// Names the servers of a `resolv.conf` as they are written, also those with a zone or a typing error.
fn name_servers(resolver: &str) -> String {
    // Unlike Docker, the C library ignores a line that is indented.
    let lines = resolver.lines().filter(|line| !line.starts_with(char::is_whitespace));
    let servers = Vec::from_iter(lines.flat_map(common::resolv_conf::name_servers));
    if servers.is_empty() { "none".to_owned() } else { servers.join(", ") }
}

pub fn judge_names(contacts: &[Contact], resolver: &str) -> Finding {
    let named = Vec::from_iter(contacts.iter().filter(|contact| contact.has_name()));
    let resolved = named.iter().filter(|contact| !matches!(contact.result, Err(Obstacle::Name(_))));
    let servers = name_servers(resolver);
    let place =
        if servers == "127.0.0.53" { "that `resolvectl status` shows" } else { "in /etc/resolv.conf" };
    match resolved.map(|contact| contact.lookup).max() {
        None if named.is_empty() => Check::Names.unchecked("no source and no peer has a name to look up"),
        // Each source and peer that is needed has its own failure.
        None => Check::Names.warning(
            format!("this machine resolves none of the names of its sources and peers (name servers: {servers})"),
            format!("correct the name servers {place}, check /etc/nsswitch.conf, and let port 53 through the firewall"),
        ),
        Some(time) if time > SLOW_LOOKUP => Check::Names.warning(
            format!("a lookup takes {time:.1?} (name servers: {servers})"),
            format!("replace the dead one among the name servers {place}"),
        ),
        Some(_) => Check::Names.passed(format!("this machine resolves names (name servers: {servers})")),
    }
}
