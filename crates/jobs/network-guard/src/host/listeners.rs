//! The sockets to which the firewall leads the lookups and the proxy requests of restricted jobs.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use socket2::Socket;
use tokio::net::{TcpListener, UdpSocket};
use tokio::task::JoinSet;

use super::capture::Capture;
use super::error::{GuardError, failed_to};
use super::helper::Helper;
use super::iptables::Ports;
use super::{name_server, proxy};
use crate::wire::dns::MAX_QUERY_BYTES;

const BACKLOG: i32 = 1024;
/// The pause after a connection could not be accepted, for example because the node has too many open files.
const RETRY_DELAY: Duration = Duration::from_millis(50);

pub(super) struct Listeners {
    dns_udp: Arc<UdpSocket>,
    dns_tcp: TcpListener,
    proxy: TcpListener,
    pub(super) ports: Ports,
}

fn bind(socket: Socket) -> io::Result<Socket> {
    let mut address = IpAddr::from(Ipv4Addr::UNSPECIFIED);
    if socket.domain()? == socket2::Domain::IPV6 {
        socket.set_only_v6(false)?;
        address = Ipv6Addr::UNSPECIFIED.into();
    }
    socket.bind(&SocketAddr::new(address, 0).into())?;
    Ok(socket)
}

fn listen(socket: Socket) -> io::Result<TcpListener> {
    let socket = bind(socket)?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

impl Listeners {
    pub(super) async fn open(helper: &Helper, has_ipv6: bool) -> Result<Self, GuardError> {
        let dns_udp = helper.open(libc::AF_INET, libc::SOCK_DGRAM, 0).await?;
        let dns_tcp = helper.open(libc::AF_INET, libc::SOCK_STREAM, 0).await?;
        let proxy =
            helper.open(if has_ipv6 { libc::AF_INET6 } else { libc::AF_INET }, libc::SOCK_STREAM, 0).await?;
        let open = || {
            let dns_udp = Arc::new(UdpSocket::from_std(bind(dns_udp)?.into())?);
            let dns_tcp = listen(dns_tcp)?;
            let proxy = listen(proxy)?;
            let ports = Ports {
                dns_udp: dns_udp.local_addr()?.port(),
                dns_tcp: dns_tcp.local_addr()?.port(),
                proxy: proxy.local_addr()?.port(),
            };
            io::Result::Ok(Self { dns_udp, dns_tcp, proxy, ports })
        };
        open().map_err(failed_to("listen for the lookups of jobs"))
    }

    /// Serves until it is dropped. A client that fails sees its own error.
    pub(super) async fn serve(&self, capture: &Capture) -> Result<(), GuardError> {
        let mut clients = JoinSet::new();
        let mut buffer = vec![0; MAX_QUERY_BYTES];
        let admit = |client: SocketAddr| {
            let client = SocketAddr::new(client.ip().to_canonical(), client.port());
            let watched = capture.find_client(client.ip())?;
            Some((client, Arc::clone(&watched.intercepted).try_acquire_owned().ok(), watched))
        };
        loop {
            let accepted = tokio::select! {
                received = self.dns_udp.recv_from(&mut buffer) => received.map(|(length, client)| {
                    let Some((client, Some(permit), watched)) = admit(client) else { return };
                    let query = buffer[..length].to_vec();
                    let answering = name_server::serve_datagram(Arc::clone(&self.dns_udp), query, client, watched);
                    clients.spawn(async move { drop((answering.await, permit)) });
                }),
                accepted = self.dns_tcp.accept() => accepted.map(|(stream, client)| {
                    let Some((client, Some(permit), watched)) = admit(client) else { return };
                    let answering = name_server::serve_stream(stream, client, watched);
                    clients.spawn(async move { drop((answering.await, permit)) });
                }),
                accepted = self.proxy.accept() => accepted.map(|(stream, client)| {
                    let Some((client, permit, watched)) = admit(client) else { return };
                    let Some(permit) = permit else { return proxy::turn_away(stream) };
                    let ended = watched.ended.clone();
                    let answering = ended.run_until_cancelled_owned(proxy::serve(stream, client, watched));
                    clients.spawn(async move { drop((answering.await, permit)) });
                }),
                Some(_) = clients.join_next() => Ok(()),
            };
            if accepted.is_err() {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}
