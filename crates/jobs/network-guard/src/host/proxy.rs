//! Stands between a restricted job and the node's proxy, which would otherwise fetch any host for it.

use std::convert::Infallible;
use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use domain::{ContactResult, is_host_name};
use http::header::HOST;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::name_server::find_private_address;
use crate::registry::{MAX_INTERCEPTED, Watched};
use crate::session::explain;
use crate::wire::greeting::{Greeting, MAX_GREETING_BYTES, proxy_target};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// A container that is removed may not close its connections.
const KEEPALIVE: Duration = Duration::from_secs(60);
const BUFFER_BYTES: usize = 64 * 1024;

type Answer = Response<Either<Incoming, Full<Bytes>>>;

struct Client {
    address: IpAddr,
    proxy: SocketAddr,
    watched: Arc<Watched>,
    /// Each client keeps its own connection to the proxy, because NTLM signs a connection in, not a request.
    upstream: Mutex<Option<SendRequest<Incoming>>>,
    upstream_task: Mutex<JoinSet<hyper::Result<()>>>,
    tunnel: Mutex<Option<Tunnel>>,
}

struct Tunnel {
    job: OnUpgrade,
    proxy: OnUpgrade,
    port: u16,
    private: Option<IpAddr>,
    is_by_address: bool,
}

pub(super) fn turn_away(stream: TcpStream) {
    let answer =
        format!("HTTP/1.1 429 Troupe allows a job {MAX_INTERCEPTED} connections to the proxy\r\n\r\n");
    let _sent = stream.into_std().and_then(|mut stream| stream.write_all(answer.as_bytes()));
}

pub(super) async fn serve(stream: TcpStream, address: SocketAddr, watched: Arc<Watched>) -> io::Result<()> {
    let proxy = watched.session.lock().proxy_of(address).ok_or(io::ErrorKind::NotFound)?;
    stream.set_nodelay(true)?;
    SockRef::from(&stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE))?;
    let client = Arc::new(Client {
        address: address.ip(),
        proxy,
        watched,
        upstream: Mutex::default(),
        upstream_task: Mutex::default(),
        tunnel: Mutex::default(),
    });
    let shared = Arc::clone(&client);
    let service = hyper::service::service_fn(move |request| {
        let client = Arc::clone(&shared);
        async move { Ok::<_, Infallible>(client.answer(request).await) }
    });
    let mut server = hyper::server::conn::http1::Builder::new();
    server.half_close(true).preserve_header_case(true).max_buf_size(BUFFER_BYTES);
    server.serve_connection(TokioIo::new(stream), service).with_upgrades().await.map_err(io::Error::other)?;
    let Some(tunnel) = client.tunnel.lock().take() else { return Ok(()) };
    client.copy(tunnel).await
}

fn own_answer(status: StatusCode, text: &str) -> Answer {
    let mut answer = Response::new(Either::Right(Full::from(format!("troupe: {text}\n"))));
    *answer.status_mut() = status;
    answer
}

impl Client {
    async fn answer(&self, mut request: Request<Incoming>) -> Answer {
        // The proxy might read a host such as `10.1` or `a%2Eb` differently than the rules do.
        let is_plain = |(host, _): &(String, u16)| is_host_name(host) || host.parse::<IpAddr>().is_ok();
        let Some((host, port)) = proxy_target(request.uri()).filter(is_plain) else {
            return own_answer(
                StatusCode::BAD_REQUEST,
                "expected a host name or an address in the request to the proxy",
            );
        };
        let needs_address = self.watched.session.lock().needs_address(&host, port);
        let private = if needs_address { find_private_address(&self.watched, &host).await } else { None };
        let contact = self.watched.session.lock().record_request(self.address, &host, port, private);
        if matches!(contact.result, ContactResult::Refused(_)) {
            // The job may print this, and its log would not mask a secret in a host that is now in lower case.
            let unnamed = domain::NetworkContact { host: "HOST".to_owned(), ..contact };
            return own_answer(StatusCode::FORBIDDEN, &explain(&unnamed).unwrap_or_default());
        }
        // Some proxies go by this header, although they should not.
        let authority = domain::host_with_port(&host, port);
        if let Ok(value) = authority.trim_end_matches(":80").parse() {
            request.headers_mut().insert(HOST, value);
        }
        let job = (request.method() == Method::CONNECT).then(|| hyper::upgrade::on(&mut request));
        match self.forward(request).await {
            Ok(mut answer) => {
                if let Some(job) = job.filter(|_| answer.status().is_success()) {
                    let proxy = hyper::upgrade::on(&mut answer);
                    *self.tunnel.lock() =
                        Some(Tunnel { job, proxy, port, private, is_by_address: !is_host_name(&host) });
                    return Response::new(Either::Right(Full::default()));
                }
                answer.map(Either::Left)
            }
            Err(error) => {
                own_answer(StatusCode::BAD_GATEWAY, &format!("cannot use the proxy {}: {error}", self.proxy))
            }
        }
    }

    async fn forward(&self, request: Request<Incoming>) -> io::Result<Response<Incoming>> {
        let mut kept = self.upstream.lock().take();
        if let Some(sender) = &mut kept
            && sender.ready().await.is_err()
        {
            kept = None;
        }
        let mut sender = match kept {
            Some(sender) => sender,
            None => self.connect().await?,
        };
        let answer = sender.send_request(request).await.map_err(io::Error::other)?;
        *self.upstream.lock() = Some(sender);
        Ok(answer)
    }

    async fn connect(&self) -> io::Result<SendRequest<Incoming>> {
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(self.proxy)).await??;
        stream.set_nodelay(true)?;
        let mut client = hyper::client::conn::http1::Builder::new();
        client.preserve_header_case(true).max_buf_size(BUFFER_BYTES);
        let (sender, connection) = client.handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        let mut task = JoinSet::new();
        task.spawn(connection.with_upgrades());
        *self.upstream_task.lock() = task;
        Ok(sender)
    }

    /// Copies in both directions, unless the job greets another site than the rules allow.
    async fn copy(&self, Tunnel { job, proxy, port, private, is_by_address }: Tunnel) -> io::Result<()> {
        let (job, proxy) = tokio::try_join!(job, proxy).map_err(io::Error::other)?;
        let (mut from_job, mut to_job) = tokio::io::split(TokioIo::new(job));
        let (from_proxy, mut to_proxy) = tokio::io::split(TokioIo::new(proxy));
        let upload = async {
            let mut first = Vec::with_capacity(MAX_GREETING_BYTES);
            let mut greeting = if is_by_address { Greeting::Unnamed } else { Greeting::Incomplete };
            while greeting == Greeting::Incomplete {
                let sent = first.len();
                if from_job.read_buf(&mut first).await? == 0 {
                    break;
                }
                greeting = Greeting::parse(&first);
                if let Greeting::Named(name) = &greeting {
                    self.check_greeting(name, port, private)?;
                }
                to_proxy.write_all(&first[sent..]).await?;
            }
            tokio::io::copy(&mut from_job, &mut to_proxy).await?;
            to_proxy.shutdown().await
        };
        let download = async {
            tokio::io::copy_buf(&mut BufReader::with_capacity(BUFFER_BYTES, from_proxy), &mut to_job).await?;
            to_job.shutdown().await
        };
        tokio::try_join!(upload, download).map(drop)
    }

    fn check_greeting(&self, name: &str, port: u16, private: Option<IpAddr>) -> io::Result<()> {
        let mut session = self.watched.session.lock();
        if session.allows_request(name, port, private) {
            return Ok(());
        }
        session.record_request(self.address, name, port, private);
        Err(io::ErrorKind::PermissionDenied.into())
    }
}
