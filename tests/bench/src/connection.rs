//! A plain HTTP connection for submits. The commands' usual client needs more CPU time for a submit than a
//! node does, which distorts a benchmark on the nodes' machine.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::{http1, http2};
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request, Response, Uri, Version};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::workload::KeyedSubmit;
use api::Operation;
use api::operations::probes::Health;
use api::operations::runs::SubmitRun;
use client::Client;

/// Time limit for a request, including a new connection if it needs one.
const TIMEOUT: Duration = Duration::from_secs(45);

pub struct Connection {
    target: Arc<Target>,
    /// None at first, and after a failure.
    open: Option<OpenConnection>,
}

struct Target {
    host_and_port: String,
    version: Version,
    health: Uri,
    submit: Uri,
    headers: HeaderMap,
}

struct OpenConnection {
    sender: Sender,
    task: Arc<JoinSet<()>>,
}

enum Sender {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

impl Connection {
    /// Connects to the client's current address, and checks that a node answers there.
    pub async fn open(client: &Client, version: Version) -> io::Result<Self> {
        let target = Arc::new(Target::new(client, version).map_err(io::Error::other)?);
        let request = target.request(Method::GET, &target.health, Bytes::new());
        let mut connection = Self { target, open: None };
        let status = connection.send(request).await?.status();
        if status.is_success() { Ok(connection) } else { Err(io::Error::other(format!("status {status}"))) }
    }

    /// Returns a handle for another client. Only HTTP/2 lets it use the same socket.
    pub fn share(&self) -> Self {
        let open = self.open.as_ref().and_then(|open| match &open.sender {
            Sender::Http1(_) => None,
            Sender::Http2(sender) => {
                Some(OpenConnection { sender: Sender::Http2(sender.clone()), task: open.task.clone() })
            }
        });
        Self { target: self.target.clone(), open }
    }

    pub async fn submit(&mut self, keyed: &KeyedSubmit) -> io::Result<Response<Bytes>> {
        let mut request = self.target.request(Method::POST, &self.target.submit, keyed.body.clone());
        let key = HeaderValue::from_str(&keyed.key).map_err(io::Error::other)?;
        request.headers_mut().insert(HeaderName::from_static("idempotency-key"), key);
        self.send(request).await
    }

    async fn send(&mut self, request: Request<Full<Bytes>>) -> io::Result<Response<Bytes>> {
        let exchange = async {
            let is_ready = match &mut self.open {
                Some(open) => open.sender.is_ready().await,
                None => false,
            };
            let mut open = match self.open.take().filter(|_| is_ready) {
                Some(open) => open,
                None => Box::pin(self.target.connect()).await?,
            };
            let response = open.sender.send(request).await.map_err(io::Error::other)?;
            self.open = Some(open);
            Ok(response)
        };
        tokio::time::timeout(TIMEOUT, exchange).await?
    }
}

impl Target {
    fn new(client: &Client, version: Version) -> hyper::http::Result<Self> {
        let base: Uri = client.addr().parse()?;
        let host_and_port = format!("{}:{}", base.host().unwrap_or_default(), base.port_u16().unwrap_or(80));
        let mut headers = HeaderMap::new();
        headers.insert(header::AUTHORIZATION, format!("Bearer {}", client.token()).parse()?);
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let prefix = if version == Version::HTTP_2 {
            client.addr()
        } else {
            headers.insert(header::HOST, host_and_port.parse()?);
            base.path().trim_end_matches('/')
        };
        let uri = |path: &str| format!("{prefix}{path}").parse::<Uri>();
        let health = uri(Health::DECLARATION.path)?;
        let submit = uri(SubmitRun::DECLARATION.path)?;
        Ok(Self { host_and_port, version, health, submit, headers })
    }

    fn request(&self, method: Method, uri: &Uri, body: Bytes) -> Request<Full<Bytes>> {
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = method;
        *request.uri_mut() = uri.clone();
        *request.headers_mut() = self.headers.clone();
        request
    }

    async fn connect(&self) -> io::Result<OpenConnection> {
        let stream = TcpStream::connect(&self.host_and_port).await?;
        stream.set_nodelay(true)?;
        let stream = TokioIo::new(stream);
        let mut task = JoinSet::new();
        // The task's error is not needed, because the requests fail with it.
        let sender = if self.version == Version::HTTP_2 {
            let (sender, connection) =
                http2::handshake(TokioExecutor::new(), stream).await.map_err(io::Error::other)?;
            task.spawn(connection.map(drop));
            Sender::Http2(sender)
        } else {
            let (sender, connection) = http1::handshake(stream).await.map_err(io::Error::other)?;
            task.spawn(connection.map(drop));
            Sender::Http1(sender)
        };
        Ok(OpenConnection { sender, task: Arc::new(task) })
    }
}

impl Sender {
    /// Returns false if the node has closed the connection.
    async fn is_ready(&mut self) -> bool {
        match self {
            Self::Http1(sender) => sender.ready().await.is_ok(),
            Self::Http2(sender) => sender.ready().await.is_ok(),
        }
    }

    async fn send(&mut self, request: Request<Full<Bytes>>) -> hyper::Result<Response<Bytes>> {
        let response = match self {
            Self::Http1(sender) => sender.send_request(request).await?,
            Self::Http2(sender) => sender.send_request(request).await?,
        };
        let (head, body) = response.into_parts();
        Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
    }
}
