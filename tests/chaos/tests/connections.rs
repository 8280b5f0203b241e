//! Opens ten thousand connections to the leader (row 10 of docs/internals/bad-input.md). The node limits connections
//! per address and in total, and closes the rest. The leader stays leader and jobs keep running, even if the
//! node starts with a low limit of open files.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};

use chaos::cluster::{Cluster, Plan};
use chaos::until;
use reqwest::{Method, StatusCode};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use tokio::net::{TcpSocket, TcpStream};

/// The default limits of connections, in total and per address.
const IN_ALL: usize = 8192;
const OF_ONE: usize = 1024;
/// The number of addresses that connect, and of connections from each.
const ADDRESSES: u8 = 16;
const EACH: usize = 640;
/// The maximum number of connections that are being opened at the same time.
const AT_ONCE: usize = 64;

/// Opens idle connections from this address.
async fn connect(to: SocketAddr, from: Ipv4Addr, count: usize) -> Vec<TcpStream> {
    let mut made = Vec::with_capacity(count);
    while made.len() < count {
        let some = (0..AT_ONCE.min(count - made.len())).map(async |_| {
            let socket = TcpSocket::new_v4().unwrap();
            // Closed sockets would otherwise keep their ports from the next tests for a minute.
            socket.set_zero_linger().unwrap();
            socket.bind((from, 0).into()).unwrap();
            socket.connect(to).await.unwrap()
        });
        made.extend(futures::future::join_all(some).await);
    }
    made
}

/// Counts the connections that the node has closed, as far as this process has noticed.
fn closed(connections: &[TcpStream]) -> usize {
    let is_closed = |connection: &&TcpStream| match connection.try_read(&mut [0; 1]) {
        Ok(read) => read == 0,
        Err(error) => error.kind() != ErrorKind::WouldBlock,
    };
    connections.iter().filter(is_closed).count()
}

async fn refused(cluster: &Cluster, node: usize) -> f64 {
    cluster.nodes[node].metric("troupe_http_connections_refused_total").await.unwrap()
}

/// Waits until the node has closed all but `limit` of the connections, and has counted each. How many it closes
/// depends on their age, because at a limit all that have been idle for a second make room.
async fn until_limited(cluster: &Cluster, node: usize, connections: &[TcpStream], limit: usize) {
    until("the connections above the limit are closed and counted", async || {
        let closed = closed(connections);
        (connections.len() - closed <= limit && refused(cluster, node).await >= closed as f64).then_some(())
    })
    .await;
}

async fn term(cluster: &Cluster, node: usize) -> Value {
    let seen = cluster.nodes[node].get("/v1/cluster").await;
    json!([seen["leader"], seen["term"]])
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_connections_are_capped_and_disturb_neither_raft_nor_builds() {
    // The nodes inherit a low limit, as from a shell. This process needs a high one.
    let limit = getrlimit(Resource::Nofile);
    let wanted = usize::from(ADDRESSES) * EACH + 1000;
    assert!(
        limit.maximum.is_none_or(|most| most >= wanted as u64),
        "this test needs {wanted} open files: {limit:?}"
    );
    setrlimit(Resource::Nofile, Rlimit { current: Some(1024), ..limit }).unwrap();
    let mut cluster = Cluster::start_with(&Plan::fake(3)).await;
    // Use a long header timeout, so that the connections are not closed for being idle.
    for number in 0..3 {
        cluster.nodes[number].stop();
        cluster.nodes[number].environment.push(("TROUPE_HTTP__HEADER_TIMEOUT_MS", "60000".into()));
        cluster.start_node(number);
        cluster.settled().await;
    }
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).unwrap();
    let leader = cluster.leader().await;
    let (follower, other) = cluster.others(leader);
    let before = term(&cluster, follower).await;
    let go = cluster.dir.path().join("go");
    let script = format!("until test -f {}; do sleep 0.05; done", go.display());
    let job = json!({ "script": script, "labels": [cluster.nodes[leader].name] });
    let answer = cluster.nodes[leader].request(Method::POST, "/v1/runs").json(&job).send().await.unwrap();
    assert_eq!(answer.status(), StatusCode::CREATED);
    let run = answer.json::<Value>().await.unwrap()["id"].as_str().unwrap().to_owned();
    until("the build is running", async || {
        let seen = cluster.nodes[follower].try_get(&format!("/v1/runs/{run}")).await?;
        (seen["jobs"][0]["state"] == "running").then_some(())
    })
    .await;

    let from = |number| Ipv4Addr::new(127, 1, 1, number);
    let to = |node: usize| SocketAddr::from((cluster.nodes[node].address, 7070));
    let mut of_one = connect(to(other), from(1), OF_ONE).await;
    assert_eq!(refused(&cluster, other).await, 0.0);
    of_one.extend(connect(to(other), from(1), 100).await);
    until_limited(&cluster, other, &of_one, OF_ONE).await;
    let mut all = Vec::new();
    for number in 1..=ADDRESSES {
        all.extend(connect(to(leader), from(number), EACH).await);
    }
    until_limited(&cluster, leader, &all, IN_ALL).await;
    // Changes sent to another node still reach the leader. Jobs on the leader continue, and so does the log.
    let job = json!({ "script": "echo well", "labels": [cluster.nodes[leader].name] });
    let answer = cluster.nodes[follower].request(Method::POST, "/v1/runs").json(&job).send().await.unwrap();
    assert_eq!(answer.status(), StatusCode::CREATED);
    let second = answer.json::<Value>().await.unwrap()["id"].as_str().unwrap().to_owned();
    assert_eq!(cluster.finished(follower, &second).await["outcome"], "succeeded");
    std::fs::write(&go, "").unwrap();
    let ended = cluster.finished(follower, &run).await;
    assert_eq!(
        (&ended["outcome"], &ended["jobs"][0]["attempts"]),
        (&json!("succeeded"), &json!(1)),
        "{ended}"
    );
    assert_eq!(term(&cluster, follower).await, before, "the leader or the term changed");
    drop((all, of_one));
    until("the leader accepts connections again", async || {
        cluster.nodes[leader].try_get("/v1/cluster").await
    })
    .await;
}
