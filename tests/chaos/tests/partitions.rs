//! Stopped processes and network partitions, in one direction or both (row 49 of docs/internals/bad-input.md). The
//! majority continues, the minority acknowledges nothing that could be lost, and afterwards all nodes agree.

use chaos::cluster::{Cluster, Plan};
use chaos::node::Node;
use chaos::submits::Submits;
use chaos::until;
use reqwest::{Method, StatusCode};
use rustix::process::Signal;
use serde_json::json;

fn plan() -> Plan {
    Plan {
        wires: true,
        more: "leases = { leader_ms = 3000, node_ms = 2000, safe_job_ms = 0 }\n".to_owned(),
        ..Plan::fake(3)
    }
}

/// Waits until both other nodes name the same new leader, and returns its index.
async fn another_leads(cluster: &Cluster, than: usize) -> usize {
    let (first, second) = cluster.others(than);
    until(format!("both other nodes name a leader other than node-{}", than + 1), async || {
        let seen = async |number: usize| -> Option<usize> {
            let seen = cluster.nodes[number].try_get("/v1/cluster").await?;
            cluster.by_id(seen["leader"].as_str()?)
        };
        let leaders = (seen(first).await?, seen(second).await?);
        (leaders.0 == leaders.1 && leaders.0 != than).then_some(leaders.0)
    })
    .await
}

/// Waits until all nodes name the same leader.
async fn all_agree(cluster: &Cluster) {
    until("all nodes name the same leader", async || {
        let mut leaders = Vec::new();
        for node in &cluster.nodes {
            leaders.push(node.try_get("/v1/cluster").await?["leader"].as_str()?.to_owned());
        }
        leaders.windows(2).all(|two| two[0] == two[1]).then_some(())
    })
    .await;
}

async fn is_lost(cluster: &Cluster, at: usize, node: &Node, wanted: bool) {
    until(format!("the state `lost` of {} is {wanted}", node.name), async || {
        let nodes = cluster.nodes[at].try_get("/v1/nodes").await?;
        let seen = nodes["items"].as_array()?.iter().find(|seen| seen["name"] == *node.name)?;
        (seen["lost"] == wanted).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn frozen_leader_is_replaced_and_returns_as_a_follower() {
    let cluster = Cluster::start_with(&plan()).await;
    let leader = cluster.leader().await;
    let (first, second) = cluster.others(leader);
    let all = Submits::start(&cluster.nodes);
    all.more(30).await;
    let before = all.end().await;

    cluster.nodes[leader].signal(Signal::STOP);
    let next = another_leads(&cluster, leader).await;
    let pair = Submits::start([&cluster.nodes[first], &cluster.nodes[second]]);
    pair.more(30).await;
    is_lost(&cluster, next, &cluster.nodes[leader], true).await;
    pair.more(30).await;
    cluster.nodes[leader].signal(Signal::CONT);
    // The old leader learns that it no longer leads, and registers again.
    is_lost(&cluster, next, &cluster.nodes[leader], false).await;
    all_agree(&cluster).await;
    pair.more(10).await;
    let during = pair.end().await;
    before.all_are_in(&cluster.nodes).await;
    during.all_are_in(&cluster.nodes).await;
    assert_eq!(before.failed, Vec::<String>::new());
}

/// Cuts the leader's outgoing (`from`) or incoming (`to`) traffic or both, and restores it later.
async fn cut_off(from: bool, to: bool) {
    let cluster = Cluster::start_with(&plan()).await;
    let leader = cluster.leader().await;
    let (first, second) = cluster.others(leader);
    let all = Submits::start(&cluster.nodes);
    all.more(30).await;

    let mut pairs = Vec::new();
    for other in [first, second] {
        pairs.extend(from.then_some((leader, other)));
        pairs.extend(to.then_some((other, leader)));
    }
    cluster.cut(&pairs);
    let next = another_leads(&cluster, leader).await;
    // The isolated node must not acknowledge requests.
    let job = json!({ "script": "true", "labels": ["no-such-node"] });
    let answer = cluster.nodes[leader].request(Method::POST, "/v1/runs").json(&job).send().await.unwrap();
    assert_eq!(answer.status(), StatusCode::SERVICE_UNAVAILABLE);
    let pair = Submits::start([&cluster.nodes[first], &cluster.nodes[second]]);
    pair.more(30).await;
    is_lost(&cluster, next, &cluster.nodes[leader], true).await;
    pair.more(30).await;

    cluster.heal();
    all_agree(&cluster).await;
    is_lost(&cluster, next, &cluster.nodes[leader], false).await;
    all.more(30).await;
    let seen = [all.end().await, pair.end().await];
    for seen in &seen {
        seen.all_are_in(&cluster.nodes).await;
    }
    println!("not acknowledged: {:?}", seen.iter().map(|seen| seen.failed.len()).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn isolated_leader_is_replaced_and_nothing_is_lost() {
    cut_off(true, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_that_cannot_send_is_replaced_and_nothing_is_lost() {
    cut_off(true, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_that_cannot_receive_is_replaced_and_nothing_is_lost() {
    cut_off(false, true).await;
}

/// A follower that was isolated for long must not depose the leader when it returns: it asks for votes first
/// without starting an election.
#[tokio::test(flavor = "multi_thread")]
async fn returning_follower_does_not_depose_the_leader() {
    let cluster = Cluster::start_with(&plan()).await;
    let leader = cluster.leader().await;
    let (away, stays) = cluster.others(leader);
    let term = cluster.nodes[leader].metric("troupe_raft_term").await.unwrap();
    let pair = Submits::start([&cluster.nodes[leader], &cluster.nodes[stays]]);
    cluster.cut(&[(away, leader), (leader, away), (away, stays), (stays, away)]);
    is_lost(&cluster, leader, &cluster.nodes[away], true).await;
    pair.more(30).await;
    cluster.heal();
    is_lost(&cluster, leader, &cluster.nodes[away], false).await;
    all_agree(&cluster).await;
    let seen = pair.end().await;
    assert_eq!(seen.failed, Vec::<String>::new());
    seen.all_are_in(&cluster.nodes).await;
    assert_eq!(cluster.leader().await, leader);
    assert_eq!(cluster.nodes[leader].metric("troupe_raft_term").await, Some(term));
}
