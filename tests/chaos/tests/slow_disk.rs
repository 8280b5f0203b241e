//! A disk that takes a second for each sync (row 49 of docs/internals/bad-input.md). The node logs a warning, clients
//! do not wait if there is a quorum without it, and nothing is lost.

use std::fs;
use std::time::Duration;

use chaos::cluster::{Cluster, Plan};
use chaos::node::Node;
use chaos::submits::Submits;
use chaos::until;

/// Longer than an election, and long enough for the node to log a slow disk.
const LONG: Duration = Duration::from_millis(1200);

fn plan() -> Plan {
    Plan { shim: true, ..Plan::fake(3) }
}

/// Delays the syncs of a node's disk by this time.
fn disk(node: &Node, longer: Duration) {
    node.shim.as_ref().expect("planned with a shim").sync_takes(longer);
}

/// Waits until the node has logged that its disk is slow.
async fn has_logged_slow_disk(node: &Node) {
    until(format!("{} has logged that its disk is slow", node.name), async || {
        fs::read_to_string(node.log_file()).ok()?.contains("slow disk").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_a_slow_disk_delays_nobody_and_catches_up() {
    let cluster = Cluster::start_with(&plan()).await;
    let leader = cluster.leader().await;
    let (slow, other) = cluster.others(leader);
    disk(&cluster.nodes[slow], LONG);
    let pair = Submits::start([&cluster.nodes[leader], &cluster.nodes[other]]);
    pair.more(200).await;
    has_logged_slow_disk(&cluster.nodes[slow]).await;
    let seen = pair.end().await;
    assert_eq!(seen.failed, Vec::<String>::new(), "submits failed although the other two nodes are a quorum");
    assert_eq!(cluster.leader().await, leader);
    disk(&cluster.nodes[slow], Duration::ZERO);
    seen.all_are_in(&cluster.nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_slow_disk_loses_nothing_that_it_acknowledged() {
    let cluster = Cluster::start_with(&plan()).await;
    let leader = cluster.leader().await;
    let all = Submits::start(&cluster.nodes);
    all.more(30).await;
    disk(&cluster.nodes[leader], LONG);
    has_logged_slow_disk(&cluster.nodes[leader]).await;
    all.more(10).await;
    disk(&cluster.nodes[leader], Duration::ZERO);
    all.more(30).await;
    all.end().await.all_are_in(&cluster.nodes).await;
}
