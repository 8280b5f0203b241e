//! HTTPS on the HTTP address.

use std::path::Path;

use api::request::Channel;
use node::server::RunningNode as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use workers::protocol::Purpose;

use crate::cli_support::{StandIn, troupe};
use crate::project_support::assert_has;
use crate::support::{Alone, SECRET, sign};
use crate::web::Browser;

/// A certificate of a new CA, for the name `cluster.troupe`.
fn issue(dir: &Path) -> transport::Files {
    transport::ca::init(dir).unwrap();
    transport::ca::issue(dir, dir, &"ci".parse().unwrap(), 90).unwrap()
}

async fn start(files: &transport::Files, timeout_ms: u64) -> Alone {
    Alone::with(|config| {
        config.http.cert = files.cert.clone();
        config.http.key = files.key.clone();
        config.http.header_timeout_ms = timeout_ms;
        assert_eq!(config.http.base_url("ci:443"), "https://ci:443");
    })
    .await
}

/// Asks over a new connection that trusts only this CA.
async fn health(node: &Alone, ca: &Path) -> reqwest::Result<String> {
    let ca = reqwest::Certificate::from_pem(&std::fs::read(ca).unwrap())?;
    let client = reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([ca])
        .resolve("cluster.troupe", ([127, 0, 0, 1], 0).into());
    let url = node.url("/healthz").replace("http://127.0.0.1", "https://cluster.troupe");
    let response = client.build()?.get(url).send().await?;
    assert_eq!(response.headers()["strict-transport-security"], "max-age=31536000");
    assert_eq!(response.version(), reqwest::Version::HTTP_2);
    response.text().await
}

#[tokio::test(flavor = "multi_thread")]
async fn https_is_served_beside_silent_and_plain_clients_and_is_renewed() {
    let dir = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| issue(&dir.path().join(name)));
    let node = start(&old, 3_600_000).await;
    let _silent = node.connect().await;
    assert_eq!(health(&node, &old.ca).await.unwrap(), "ok\n");
    assert_eq!(node.get("/v1/runs").await.0, 200, "loopback needs no encryption");

    std::fs::rename(&new.cert, &old.cert).unwrap();
    std::fs::rename(&new.key, &old.key).unwrap();
    node.reload_files();
    while health(&node, &old.ca).await.is_ok() {}
    assert_eq!(health(&node, &new.ca).await.unwrap(), "ok\n");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_handshakes_are_closed() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(&issue(dir.path()), 100).await;
    for sent in ["", "\x16\x03\x01"] {
        assert_eq!(node.raw(sent).await, "");
    }
    node.stop().await;
}

#[test]
fn plain_http_is_trusted_only_from_this_machine_and_from_named_proxies() {
    let http: node::config::Http = toml::from_str("proxies = ['10.0.0.9', '10.1.0.0/16']").unwrap();
    let channel = |remote: &str| http.plain_channel(remote.parse().unwrap(), [10, 0, 0, 1].into());
    for remote in ["127.0.0.1", "::1", "10.0.0.1", "::ffff:10.0.0.9", "10.1.2.3"] {
        assert_eq!(channel(remote), Channel::Trusted, "{remote}");
    }
    for remote in ["10.0.0.2", "10.2.0.1", "fe80::1"] {
        assert_eq!(channel(remote), Channel::Exposed, "{remote}");
    }
}

/// A worker passes such connections on as they are, so this test needs no second machine.
#[tokio::test(flavor = "multi_thread")]
async fn plain_http_from_a_network_gets_only_what_needs_no_credential() {
    let node = Alone::with_worker(|_| {}).await;
    node.add_repo("demo").await;
    let worker = node.add_worker("gate", |config| config.node.slots = 0).await;
    let ask = async |line: &str, headers: &str, body: &str| {
        let mut link = worker.uplink.open(&Purpose::RawHttp).await.unwrap().stream;
        let length = body.len();
        let head =
            format!("{line} HTTP/1.1\r\nhost: ci:7070\r\nconnection: close\r\ncontent-length: {length}");
        link.write_all(format!("{head}\r\n{headers}\r\n{body}").as_bytes()).await.unwrap();
        let mut answer = String::new();
        link.read_to_string(&mut answer).await.unwrap();
        answer
    };

    let bearer = format!("authorization: Bearer {}\r\n", node.token);
    for (line, headers) in [
        ("GET /v1/runs", &*bearer),
        ("GET /v1/tokens", ""),
        ("POST /sign-in", ""),
        ("GET /runs", "x-forwarded-proto: https\r\n"),
        ("POST /v1/hooks/demo", "x-gitlab-token: secret\r\n"),
    ] {
        assert_has(&ask(line, headers, "").await, &["HTTP/1.1 403", "use https://", "http.proxies"]);
    }
    assert_has(&ask("GET /runs?a=b", "", "").await, &["HTTP/1.1 307", "location: https://ci:7070/runs?a=b"]);
    let browser = Browser::with_token(&node, &node.token).await;
    let cookie = format!("cookie: {}\r\n", browser.cookie);
    assert_has(&ask("GET /runs", &cookie, "").await, &["HTTP/1.1 307", "Max-Age=0"]);
    assert!(node.store().state().sessions.is_empty(), "anybody may have read that cookie");
    assert_has(&ask("GET /healthz", "", "").await, &["HTTP/1.1 200", api::NEEDS_HTTPS_HEADER]);
    let signed = format!("x-github-event: ping\r\nx-hub-signature-256: {}\r\n", sign(SECRET, "{}"));
    assert_has(&ask("POST /v1/hooks/demo", &signed, "{}").await, &["HTTP/1.1 20"]);

    // The peer answers the handshake, with a certificate that the token marks.
    for url in [format!("https://{}", worker.http_addr), node.url("").replace("http", "https")] {
        let listed = troupe(&[&url], &node.token, &["runs"]).await;
        assert_eq!(listed.code, 0, "{url}: {}", listed.stderr);
    }
    worker.stop().await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn command_line_asks_before_it_sends_a_token_in_the_clear() {
    let answer = format!("HTTP/1.1 200 OK\r\n{}: true\r\ncontent-length: 0\r\n\r\n", api::NEEDS_HTTPS_HEADER);
    let server = StandIn::start(move |_, _| answer.clone().into_bytes()).await;
    // That address leads to this machine too, but the command line does not know it.
    let refused = troupe(&[&server.addr.replace("127.0.0.1", "0.0.0.0")], "token", &["runs"]).await;
    assert_has(&refused.stderr, &["use https://0.0.0.0:"]);
    assert!(!refused.stderr.contains("token create"), "{}", refused.stderr);
    assert_eq!((server.asked("").len(), server.asked("/healthz").len()), (1, 1));
}
