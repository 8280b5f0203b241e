//! Answers the lookups of restricted jobs. Only allowed names go on to the machine's name servers.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::registry::Watched;
use crate::wire::dns::{self, Message};

/// Docker's resolver gives up after this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a server may be silent before the next one is asked too.
const PATIENCE: Duration = Duration::from_secs(1);
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_DATAGRAM_BYTES: usize = 4096;

#[derive(Clone, Copy)]
enum Transport {
    Udp,
    Tcp,
}

pub(super) async fn serve_datagram(
    socket: Arc<UdpSocket>,
    query: Vec<u8>,
    client: SocketAddr,
    watched: Arc<Watched>,
) -> io::Result<()> {
    let answer = answer(&query, client.ip(), &watched, Transport::Udp).await;
    socket.send_to(&answer.ok_or(io::ErrorKind::InvalidData)?, client).await.map(drop)
}

pub(super) async fn serve_stream(
    mut stream: TcpStream,
    client: SocketAddr,
    watched: Arc<Watched>,
) -> io::Result<()> {
    loop {
        let query = timeout(IDLE_TIMEOUT, read_message(&mut stream)).await??;
        let answer = answer(&query, client.ip(), &watched, Transport::Tcp).await;
        timeout(IDLE_TIMEOUT, write_message(&mut stream, &answer.ok_or(io::ErrorKind::InvalidData)?))
            .await??;
    }
}

async fn answer(bytes: &[u8], client: IpAddr, watched: &Watched, transport: Transport) -> Option<Vec<u8>> {
    let Some(query) = Message::parse_query(bytes) else { return dns::answer_not_implemented(bytes) };
    if !watched.session.lock().look_up(client, &query.name) {
        return query.answer_no_such_name();
    }
    let resolver = Arc::clone(&watched.session.lock().resolver);
    let Ok(Some(answer)) = timeout(ANSWER_TIMEOUT, ask_any(&resolver.servers, bytes, transport)).await else {
        return query.answer_failure();
    };
    // The session must know the addresses before the job does.
    if let Some(parsed) = Message::parse(&answer) {
        let mut session = watched.session.lock();
        parsed.addresses().for_each(|address| session.add_answer(&query.name, address, Instant::now()));
    }
    Some(answer)
}

/// Returns None also if only the proxy can resolve the name. The C library's resolver would take one of the node's
/// threads for each slow name.
pub(super) async fn find_private_address(watched: &Watched, name: &str) -> Option<IpAddr> {
    if name.rsplit('.').next() == Some("localhost") {
        return Some(Ipv4Addr::LOCALHOST.into());
    }
    if let Some(known) = watched.private_addresses.lock().get(name) {
        return *known;
    }
    let resolver = Arc::clone(&watched.session.lock().resolver);
    let names = Vec::from_iter(resolver.completions(name).chain([name.to_owned()]));
    let queries = Vec::from_iter(names.iter().flat_map(|name| dns::address_queries(rand::random(), name)));
    let search = async {
        for query in queries {
            let answer = ask_any(&resolver.servers, &query, Transport::Udp).await.unwrap_or_default();
            let private =
                Message::parse(&answer).and_then(|one| one.addresses().find(|one| !egress::is_public(*one)));
            if private.is_some() {
                return private;
            }
        }
        None
    };
    let private = timeout(ANSWER_TIMEOUT, search).await.unwrap_or_default();
    watched.private_addresses.lock().put(name.to_owned(), private);
    private
}

async fn ask_any(servers: &[IpAddr], query: &[u8], transport: Transport) -> Option<Vec<u8>> {
    let mut servers = servers.iter();
    let mut asked = JoinSet::new();
    loop {
        if let Some(server) = servers.next() {
            asked.spawn(ask(SocketAddr::new(*server, dns::PORT), query.to_vec(), transport));
        }
        if let Ok(ended) = timeout(PATIENCE, asked.join_next()).await
            && let Ok(Ok(answer)) = ended?
            && !Message::parse(&answer).is_some_and(|answer| answer.is_server_failure())
        {
            return Some(answer);
        }
    }
}

async fn ask(server: SocketAddr, query: Vec<u8>, transport: Transport) -> io::Result<Vec<u8>> {
    if let Transport::Tcp = transport {
        let mut stream = TcpStream::connect(server).await?;
        write_message(&mut stream, &query).await?;
        return read_message(&mut stream).await;
    }
    let socket = UdpSocket::bind(if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
    socket.connect(server).await?;
    socket.send(&query).await?;
    let mut answer = vec![0; MAX_DATAGRAM_BYTES];
    loop {
        let length = socket.recv(&mut answer).await?;
        let has_same_id = answer[..length].get(..2) == query.get(..2);
        if has_same_id {
            answer.truncate(length);
            return Ok(answer);
        }
    }
}

async fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

async fn write_message(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    stream.write_all(&[&(message.len() as u16).to_be_bytes(), message].concat()).await
}
