//! Planned changes of the leader while clients submit jobs. The leader hands over first, and no submit fails.

use std::fs;

use chaos::cluster::{Cluster, Plan};
use chaos::submits::Submits;

#[tokio::test(flavor = "multi_thread")]
async fn stopping_leader_hands_over_without_failed_submits() {
    let mut cluster = Cluster::start_with(&Plan::fake(3)).await;
    let mut took = Vec::new();
    for _ in 0..3 {
        let leader = cluster.leader().await;
        let (a, b) = cluster.others(leader);
        // Submit only to the nodes that keep running. The stopping node tells clients to ask another one.
        let submits = Submits::start([&cluster.nodes[a], &cluster.nodes[b]]);
        submits.more(50).await;
        cluster.nodes[leader].stop();
        submits.more(50).await;
        let seen = submits.end().await;
        assert_eq!(seen.failed, Vec::<String>::new());
        assert_ne!(cluster.leader().await, leader);
        let log = fs::read_to_string(cluster.nodes[leader].log_file()).unwrap();
        let handed = log.lines().rev().find(|line| line.contains("handed over")).expect("it handed over");
        took.push(handed.rsplit_once("millis=").unwrap().1.to_owned());
        cluster.nodes[leader].start();
        cluster.settled().await;
    }
    println!("planned hand-overs, in ms: {}", took.join(", "));
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_can_be_transferred_to_a_named_node() {
    let cluster = Cluster::start_with(&Plan::fake(3)).await;
    let (to, ask) = cluster.others(cluster.leader().await);
    let name = cluster.nodes[to].name.clone();
    let said = cluster.nodes[ask].cli(&["cluster", "transfer-leader", &name]).expect_success();
    assert_eq!(said, format!("{name} is the leader"));
    assert_eq!(cluster.leader().await, to);
    let nobody = cluster.nodes[ask].cli(&["cluster", "transfer-leader", "nobody"]);
    assert_eq!((nobody.code, nobody.err.lines().next()), (3, Some("troupe: no member nobody")));
}
