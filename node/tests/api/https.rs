//! HTTPS on the HTTP address.

use std::path::Path;

use crate::support::Alone;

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
    let (status, problem) = node.get("/v1/runs").await;
    assert!(status == 400 && problem["detail"].as_str().unwrap().contains("use https://"), "{problem}");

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
