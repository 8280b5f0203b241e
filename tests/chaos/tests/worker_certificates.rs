//! Workers follow a new CA, and a new token brings back a node that the cluster no longer accepts.

use std::fs;
use std::path::PathBuf;

use chaos::cluster::{Cluster, Plan, text, troupe};
use chaos::node::Node;
use chaos::until;
use rustix::process::Signal;

fn pki(node: &Node, file: &str) -> PathBuf {
    node.dir.join("pki").join(file)
}

async fn start(workers: usize) -> Cluster {
    let cluster = Cluster::start_with(&Plan { workers, ..Plan::fake(1) }).await;
    let new = cluster.dir.path().join("new");
    troupe(&["ca", "init", "--dir", text(&new)]);
    troupe(&["ca", "issue", "node-1", "--ca", text(&new), "--out", text(&new)]);
    cluster
}

fn read(cluster: &Cluster, path: &str) -> String {
    fs::read_to_string(cluster.dir.path().join(path)).unwrap()
}

/// Gives the peer this CA file, and waits until the first worker has it.
async fn trust(cluster: &Cluster, bundle: &str) {
    fs::write(pki(&cluster.nodes[0], "ca.pem"), bundle).unwrap();
    cluster.nodes[0].signal(Signal::HUP);
    until("the worker has the CA file", async || {
        (read(cluster, "node-2/pki/ca.pem") == bundle).then_some(())
    })
    .await;
}

fn replace(cluster: &Cluster, file: &str, in_dir: &str) {
    fs::write(cluster.dir.path().join(in_dir).join(file), read(cluster, &format!("new/{file}"))).unwrap();
}

async fn assert_rejoins(cluster: &mut Cluster, number: usize) {
    cluster.join_worker(number).await;
    cluster.nodes[number].get("/readyz").await;
    cluster.runs_job_on(&cluster.nodes[number].name).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn linked_worker_follows_a_new_ca_and_one_that_was_off_joins_again() {
    let mut cluster = start(2).await;
    cluster.nodes[2].stop();
    let id = cluster.nodes[2].id();
    trust(&cluster, &(read(&cluster, "ca/ca.pem") + &read(&cluster, "new/ca.pem"))).await;
    assert_eq!(cluster.nodes[0].health_with("no link to node-3, so the new CA may be missing").await.code, 1);

    for file in ["node-1.pem", "node-1-key.pem"] {
        replace(&cluster, file, "node-1/pki");
    }
    cluster.nodes[0].signal(Signal::HUP);
    cluster.nodes[1].logs("replace their cluster.ca_key").await;
    cluster.nodes[0].health_with("is missing on node-2").await;
    replace(&cluster, "ca-key.pem", "ca");
    until("health no longer names the linked worker", async || {
        (!cluster.nodes[0].cli(&["health"]).out.contains("node-2")).then_some(())
    })
    .await;

    trust(&cluster, &read(&cluster, "new/ca.pem")).await;
    cluster.nodes[0].stop();
    cluster.start_node(0);
    cluster.runs_job_on("node-2").await;
    assert_rejoins(&mut cluster, 2).await;
    assert_eq!(cluster.nodes[2].id(), id);
    cluster.nodes[0].health_with("The cluster is well").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_without_a_usable_certificate_joins_again_whether_or_not_it_was_removed() {
    let mut cluster = start(1).await;
    let id = cluster.nodes[1].id();
    for is_removed in [false, true] {
        cluster.nodes[1].stop();
        if is_removed {
            drop(cluster.nodes[0].cli(&["cluster", "remove", "node-2"]).expect_success());
        }
        fs::write(pki(&cluster.nodes[1], "node-2.pem"), read(&cluster, "new/node-1.pem")).unwrap();
        cluster.start_node(1);
        assert_eq!(cluster.nodes[1].ended().await, 2);
        let log = cluster.nodes[1].log_tail();
        assert!(log.contains("troupe join") && !log.contains("ca issue"), "{log}");
        assert_rejoins(&mut cluster, 1).await;
        assert_eq!(cluster.nodes[1].id() != id, is_removed);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn token_of_another_cluster_moves_a_worker_and_stops_a_peer() {
    let mut old = start(1).await;
    let new = Cluster::start_with(&Plan { signs: true, ..Plan::fake(1) }).await;
    old.nodes[1].stop();
    old.nodes[1].join(&new.nodes[0].new_token("worker").await);
    new.nodes[0].get("/v1/nodes/node-2").await;
    new.runs_job_on("node-2").await;

    old.nodes[0].stop();
    old.nodes[0].join(&new.nodes[0].new_token("join").await);
    assert_ne!(old.nodes[0].ended().await, 0);
    let log = old.nodes[0].log_tail();
    assert!(log.contains("move these away") && log.contains(text(&old.nodes[0].data())), "{log}");
    old.start_node(0);
    old.runs_job_on("node-1").await;
}
