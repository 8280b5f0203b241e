//! HTTP/2 has the answers, limits and timeouts of HTTP/1.1.

use bytes::Bytes;
use futures::FutureExt;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper::http::request::Builder;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;

use crate::support::Alone;

/// The preface, and empty settings.
const GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// The first of several frames of headers.
const UNFINISHED_HEADERS: &[u8] = b"\0\0\x01\x01\0\0\0\0\x01\x82";

/// One connection. It takes only 1 KiB of a response until that is read.
struct Client {
    sender: http2::SendRequest<Full<Bytes>>,
    task: JoinSet<()>,
}

impl Client {
    async fn connect(node: &Alone) -> Self {
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder.initial_stream_window_size(1024);
        let (sender, connection) = builder.handshake(TokioIo::new(node.connect().await)).await.unwrap();
        let mut task = JoinSet::new();
        task.spawn(connection.map(drop));
        Self { sender, task }
    }

    async fn send(&mut self, request: Builder, body: &str) -> Response<Incoming> {
        self.sender.send_request(request.body(Full::from(body.to_owned())).unwrap()).await.unwrap()
    }

    async fn get(&mut self, path: &str) -> Response<Incoming> {
        self.send(Request::get(format!("http://ci{path}")), "").await
    }
}

async fn read(response: Response<Incoming>) -> Bytes {
    response.into_body().collect().await.unwrap().to_bytes()
}

async fn send_and_wait_for_close(node: &Alone, bytes: &[u8]) {
    let mut stream = node.connect().await;
    stream.write_all(bytes).await.unwrap();
    // A reset counts as closed, too.
    drop(stream.read_to_end(&mut Vec::new()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn head_has_no_body_and_the_authority_is_the_host() {
    let node = Alone::start().await;
    let mut client = Client::connect(&node).await;
    let head = client.send(Request::head("http://ci/healthz"), "").await;
    assert_eq!(head.headers()["content-length"], "3");
    assert_eq!(read(head).await, "");
    for (origin, is_refused) in [("http://ci", false), ("http://other", true)] {
        let form = Request::post("http://ci/sign-in").header("origin", origin);
        let answer = client.send(form, &format!("token={}", node.token)).await;
        assert_eq!(answer.status() == 403, is_refused, "{origin}");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_uploads_get_their_status() {
    let node = Alone::start().await;
    let mut client = Client::connect(&node).await;
    for (token, status) in [("wrong", 401), (node.token.as_str(), 413)] {
        let submit = Request::post("http://ci/v1/runs").header("authorization", format!("Bearer {token}"));
        assert_eq!(client.send(submit, &" ".repeat(3 << 20)).await.status(), status);
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn open_requests_count_as_connections() {
    let node = Alone::with(|config| config.http.max_connections_per_address = 2).await;
    let mut client = Client::connect(&node).await;
    let unread = [client.get("/v1/openapi.json").await, client.get("/v1/openapi.json").await];
    assert!(unread.iter().all(|response| response.status() == 200));
    assert_eq!(client.get("/healthz").await.status(), 503);
    assert_eq!(node.raw("GET /healthz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").await, "");
    drop(unread);
    while client.get("/healthz").await.status() != 200 {}
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_are_closed_but_a_slow_reader_gets_everything() {
    let node = Alone::with(|config| config.http.header_timeout_ms = 1000).await;
    let mut client = Client::connect(&node).await;
    let unread = client.get("/v1/openapi.json").await;
    let unfinished = [GREETING, UNFINISHED_HEADERS].concat();
    let stalled = [&GREETING[..5], GREETING, &unfinished[..]];
    futures::future::join_all(stalled.map(|bytes| send_and_wait_for_close(&node, bytes))).await;
    serde_json::from_slice::<serde_json::Value>(&read(unread).await).unwrap();
    client.task.join_next().await.unwrap().unwrap();
    node.stop().await;
}
