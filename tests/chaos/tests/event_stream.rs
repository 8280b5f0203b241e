//! A client of `/v1/events` moves between nodes without losing or repeating an event.

use chaos::cluster::{Cluster, Plan};
use chaos::node::Node;
use chaos::until;
use reqwest::{Method, Response};
use serde_json::{Value, json};

async fn resume(node: &Node, after: &str) -> Response {
    node.request(Method::GET, "/v1/events").header("last-event-id", after).send().await.unwrap()
}

/// The events up to the first one of this run.
async fn read_until(mut stream: Response, run: &str) -> Vec<Value> {
    let mut unread = Vec::new();
    let mut events = Vec::<Value>::new();
    while events.last().is_none_or(|event| event["run"] != run) {
        let Some(end) = unread.iter().position(|byte| *byte == b'\n') else {
            unread.extend(stream.chunk().await.unwrap().unwrap());
            continue;
        };
        let line: Vec<u8> = unread.drain(..=end).collect();
        events.extend(line.strip_prefix(b"data:").map(|data| serde_json::from_slice(data).unwrap()));
    }
    events
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_resumes_at_a_node_that_is_behind() {
    let mut cluster = Cluster::start_with(&Plan { wires: true, ..Plan::fake(3).patient() }).await;
    let leader = cluster.leader().await;
    let (behind, other) = cluster.others(leader);
    cluster.cut(&[(behind, leader), (leader, behind), (behind, other), (other, behind)]);
    let job = json!({ "script": "true", "labels": ["elsewhere"] });
    let first = cluster.nodes[leader].submit(&job).await;
    let last = cluster.nodes[leader].submit(&job).await;
    let all = read_until(resume(&cluster.nodes[leader], "0-0").await, &last).await;
    let seen = all.iter().position(|event| event["run"] == first).unwrap();
    let after = all[seen]["id"].as_str().unwrap();
    assert_eq!(resume(&cluster.nodes[behind], after).await.status(), 503, "it cannot catch up");

    cluster.nodes[leader].kill();
    cluster.heal();
    let resumed = async || resume(&cluster.nodes[behind], after).await.error_for_status().ok();
    let stream = until("the node has a leader again", resumed).await;
    assert_eq!(read_until(stream, &last).await, all[seen + 1..]);
    assert_eq!(read_until(resume(&cluster.nodes[other], "0-0").await, &last).await, all);
}
