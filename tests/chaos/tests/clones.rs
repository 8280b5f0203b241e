//! A second machine starts with a copy of a node's disk.

use std::fs;

use chaos::clones::{Advertised, REFUSED};
use chaos::cluster::{Cluster, Plan, text};
use chaos::node::Node;
use chaos::until;
use rustix::process::Signal;
use serde_json::json;

async fn start(peers: usize, workers: usize) -> Cluster {
    Cluster::start_with(&Plan { workers, signs: true, ..Plan::fake(peers) }).await
}

/// Starts a job on a node, which runs until [`assert_ends_once`].
async fn start_job(cluster: &Cluster, number: usize) -> String {
    let dir = text(cluster.dir.path());
    let script = format!("echo >>{dir}/starts; until [ -e {dir}/end ]; do sleep 0.1; done");
    let run =
        cluster.nodes[0].submit(&json!({ "script": script, "labels": [cluster.nodes[number].name] })).await;
    until("the job starts", async || cluster.dir.path().join("starts").exists().then_some(())).await;
    run
}

async fn assert_ends_once(cluster: &Cluster, run: &str) {
    fs::write(cluster.dir.path().join("end"), "").unwrap();
    assert_eq!(cluster.finished(0, run).await["outcome"], "succeeded");
    assert_eq!(fs::read_to_string(cluster.dir.path().join("starts")).unwrap(), "\n");
}

async fn assert_refused(cluster: &Cluster, copy: &mut Node) {
    assert_eq!(copy.ended().await, REFUSED, "{}", copy.log_tail());
    let words = format!("a second copy of {}", copy.name);
    assert!(
        copy.log_tail().contains(&words) && copy.log_tail().contains("troupe join"),
        "{}",
        copy.log_tail()
    );
    cluster.running().next().unwrap().health_with(&words).await;
}

async fn assert_joins_as_new_node(cluster: &Cluster, copy: &mut Node, right: &str) {
    copy.environment
        .extend([("TROUPE_NODE__NAME", "new".into()), ("TROUPE_NODE__LABELS", r#"["new"]"#.into())]);
    copy.join(&cluster.nodes[0].new_token(right).await);
    cluster.nodes[0].get("/v1/nodes/new").await;
    cluster.runs_job_on("new").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_of_a_worker_is_refused_at_every_peer_and_joins_with_a_new_token() {
    let cluster = start(3, 1).await;
    let run = start_job(&cluster, 3).await;
    let mut copy = cluster.clone_node(3, Advertised::Own);
    for peer in &cluster.nodes[..3] {
        fs::write(copy.data().join("peers"), format!("{}:7071", peer.address)).unwrap();
        copy.start();
        assert_refused(&cluster, &mut copy).await;
    }
    assert_joins_as_new_node(&cluster, &mut copy, "worker").await;
    assert_ends_once(&cluster, &run).await;
    let log = fs::read_to_string(cluster.nodes[3].log_file()).unwrap();
    assert!(!log.contains("closed the link"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_of_a_peer_is_refused_and_joins_with_a_new_token() {
    let cluster = start(3, 0).await;
    let run = start_job(&cluster, 1).await;
    for (leader, advertised) in [(1, Advertised::Original), (1, Advertised::Own), (0, Advertised::Original)] {
        cluster.let_lead(leader).await;
        let mut copy = cluster.clone_node(1, advertised);
        copy.start();
        assert_refused(&cluster, &mut copy).await;
    }
    let mut copy = cluster.clone_node(1, Advertised::Own);
    copy.start();
    assert_refused(&cluster, &mut copy).await;
    let members = cluster.nodes[0].cli(&["cluster", "members"]).expect_success();
    assert!(!members.contains(&copy.address.to_string()), "{members}");
    assert_joins_as_new_node(&cluster, &mut copy, "join").await;
    assert_ends_once(&cluster, &run).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_of_the_only_peer_does_not_become_a_second_cluster() {
    let cluster = start(1, 0).await;
    for advertised in [Advertised::Original, Advertised::Own] {
        let mut copy = cluster.clone_node(0, advertised);
        for _ in 0..2 {
            copy.start();
            assert_refused(&cluster, &mut copy).await;
        }
    }
    cluster.runs_job_on("node-1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn frozen_node_keeps_its_job_although_a_copy_starts() {
    let cluster = start(3, 1).await;
    cluster.let_lead(0).await;
    for number in [3, 1] {
        let run = start_job(&cluster, number).await;
        cluster.nodes[number].signal(Signal::STOP);
        let mut copy = cluster.clone_node(number, Advertised::Own);
        copy.start();
        let told = if number == 3 { &copy } else { &cluster.nodes[0] };
        told.logs("busy with jobs on another machine").await;
        cluster.nodes[number].signal(Signal::CONT);
        assert_refused(&cluster, &mut copy).await;
        assert_ends_once(&cluster, &run).await;
        for name in ["starts", "end"] {
            fs::remove_file(cluster.dir.path().join(name)).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn moved_node_works_without_being_lost_and_its_old_machine_is_refused() {
    let mut cluster = start(3, 1).await;
    for number in [3, 1] {
        cluster.nodes[number].kill();
        let mut moved = cluster.clone_node(number, Advertised::Own);
        moved.start();
        let mut old = std::mem::replace(&mut cluster.nodes[number], moved);
        let path = format!("/v1/nodes/{}", old.name);
        let http_addr = format!("{}:7070", cluster.nodes[number].address);
        until("the moved node registers", async || {
            let seen = cluster.nodes[0].try_get(&path).await?;
            assert_eq!(seen["lost"], false);
            (seen["http_addr"] == http_addr).then_some(())
        })
        .await;
        cluster.runs_job_on(&old.name).await;
        old.start();
        assert_refused(&cluster, &mut old).await;
        cluster.runs_job_on(&old.name).await;
    }
}
