//! The metrics port closes idle connections, and has room for only a few.

use fixtures::wait::{LIMIT, until};
use testbed::addresses::Network;
use testbed::cluster::{Cluster, Plan};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::support::TROUPE;

const REFUSED: &str = "troupe_http_connections_refused_total";

async fn start(header_timeout_ms: u32) -> Cluster {
    let plan =
        Plan { http: format!(", header_timeout_ms = {header_timeout_ms}"), ..Plan::single("one", TROUPE) };
    let mut cluster = Cluster::create_stopped(&plan, tempfile::tempdir().unwrap(), Network::unique()).await;
    cluster.start_all();
    until("the node serves its metrics", async || cluster.nodes[0].metric(REFUSED).await).await;
    cluster
}

#[tokio::test]
async fn idle_connection_is_closed_before_within_and_after_a_request() {
    let cluster = start(1000).await;
    for (sent, is_answered) in [
        ("", false),
        ("GET /metrics HTTP/1.1\r\n", false),
        ("GET /metrics HTTP/1.1\r\nhost: one\r\n\r\n", true),
    ] {
        let mut stream = TcpStream::connect(cluster.nodes[0].metrics()).await.unwrap();
        stream.write_all(sent.as_bytes()).await.unwrap();

        let mut answer = String::new();
        tokio::time::timeout(LIMIT, stream.read_to_string(&mut answer)).await.expect("it is closed").unwrap();
        assert_eq!(answer.contains("troupe_build_info"), is_answered, "{sent:?}: {answer}");
    }
}

#[tokio::test]
async fn leaked_connections_are_limited_and_make_room_for_a_scrape() {
    let cluster = start(60_000).await;
    let node = &cluster.nodes[0];
    let mut leaked = Vec::new();
    for _ in 0..100 {
        leaked.push(TcpStream::connect(node.metrics()).await.unwrap());
    }

    // An address has room for 32. Connections that only time out are not counted.
    until("the others were refused", async || node.metric(REFUSED).await.filter(|count| *count >= 68.0))
        .await;
}
