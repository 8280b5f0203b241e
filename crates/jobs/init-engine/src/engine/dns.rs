//! Lets an engine's containers ask the job's resolver, which knows the services but listens only on loopback.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};

use init_system::relay;

const PORT: u16 = 53;

/// The content of a `resolv.conf`.
pub struct Resolver(String);

impl Resolver {
    pub fn of_job() -> io::Result<Self> {
        std::fs::read_to_string("/etc/resolv.conf").map(Self)
    }

    /// Returns the same search domains with another server. The options are left out, because with `ndots` among
    /// them, Docker passes on no name without a dot.
    pub fn with_server(&self, server: IpAddr) -> String {
        let domains = self.0.lines().find(|line| line.starts_with("search")).unwrap_or_default();
        format!("nameserver {server}\n{domains}\n")
    }

    /// Starts to pass queries at `address` on to the first server.
    pub fn serve_at(&self, address: IpAddr) -> io::Result<()> {
        let server = self.0.lines().find_map(|line| line.strip_prefix("nameserver")?.trim().parse().ok());
        let server =
            SocketAddr::new(server.ok_or_else(|| io::Error::other("the job has no name server"))?, PORT);
        let listener = TcpListener::bind((address, PORT))?;
        relay::serve(move || listener.accept(), move |(client, _)| relay::join_with(client, &[server]))?;
        relay::serve_datagrams(UdpSocket::bind((address, PORT))?, move || relay::connect_datagrams(server))
            .map(drop)
    }
}
