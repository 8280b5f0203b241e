//! Disks that fill up. Nodes refuse new work before the disk is full, reads still work, and with free space
//! everything continues without a restart.

use std::fs;
use std::process::Command;

use chaos::cluster::{Cluster, Plan};
use chaos::node::Node;
use chaos::small_disk::SmallDisk;
use chaos::until;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

const DISK_MIB: u64 = 160;
const MIN_FREE_MIB: u64 = 48;

async fn submit(node: &Node) -> (StatusCode, Value) {
    let request = node.request(Method::POST, "/v1/runs");
    let sent = request.json(&json!({ "script": "true", "labels": ["no-such-node"] })).send().await;
    let response = sent.expect("an answer");
    (response.status(), response.json().await.expect("JSON"))
}

/// Waits until this node answers a submit with this status. Records all runs accepted meanwhile.
async fn until_submit(node: &Node, status: StatusCode, accepted: &mut Vec<String>) -> Value {
    until(format!("{} answers a submit with {status}", node.name), async || {
        let (found, body) = submit(node).await;
        if found == StatusCode::CREATED {
            accepted.push(body["id"].as_str().expect("its id").to_owned());
        }
        (found == status).then_some(body)
    })
    .await
}

/// Repeats the cancel while the leader changes.
async fn cancel_at_any_time(node: &Node, run: &str) {
    until(format!("{} has cancelled {run}", node.name), async || {
        node.request(Method::POST, &format!("/v1/runs/{run}/cancel")).send().await.ok()?;
        (node.try_get(&format!("/v1/runs/{run}")).await?["outcome"] == "cancelled").then_some(())
    })
    .await;
}

/// The nodes' own logs are on the full disk too.
#[tokio::test]
async fn peers_start_elect_and_cancel_without_a_free_byte_or_inode() {
    let at = tempfile::tempdir().expect("a directory");
    let disk = SmallDisk::mount(at.path(), DISK_MIB).expect("this test needs permission to mount a disk");
    let plan = Plan {
        raft: format!(", min_free_mib = {MIN_FREE_MIB}, log_segment_mib = 1"),
        within: Some(disk.path().to_owned()),
        ..Plan::fake(3)
    };
    let mut cluster = Cluster::start_with(&plan.patient()).await;
    let mut accepted = Vec::new();
    for _ in 0..2 {
        until_submit(&cluster.nodes[0], StatusCode::CREATED, &mut accepted).await;
    }
    for run in &accepted {
        cluster.nodes.iter_mut().for_each(Node::kill);
        // As after an upgrade, which brings another init.
        for init in fs::read_dir(cluster.nodes[0].data().join("bin")).unwrap() {
            fs::remove_file(init.unwrap().path()).unwrap();
        }
        disk.leave(0);
        disk.leave_inodes(0);
        cluster.start_all();
        cancel_at_any_time(&cluster.nodes[0], run).await;
        let health = cluster.nodes[0].cli(&["health"]);
        assert!(health.out.contains("node-1 takes no work: its disk"), "{}", health.out);
    }
    disk.leave_inodes(10_000);
    disk.empty();
    let run = cluster.nodes[0].submit(&json!({ "script": "true", "labels": ["node-1"] })).await;
    assert_eq!(cluster.finished(0, &run).await["outcome"], "succeeded");
    assert!(cluster.nodes.iter_mut().all(|node| node.has_ended().is_none()));
}

#[tokio::test]
async fn a_full_disk_refuses_new_work_and_recovers_without_a_restart() {
    let at = tempfile::tempdir().expect("a directory");
    let disk = SmallDisk::mount(at.path(), DISK_MIB).expect("this test needs permission to mount a disk");
    let plan = Plan {
        raft: format!(", min_free_mib = {MIN_FREE_MIB}, log_segment_mib = 1"),
        within: Some(disk.path().to_owned()),
        ..Plan::fake(3)
    };
    let cluster = Cluster::start_with(&plan).await;
    let mut accepted = Vec::new();
    for node in &cluster.nodes {
        until_submit(node, StatusCode::CREATED, &mut accepted).await;
    }

    // Nearly full: no node accepts new work, but existing runs can be cancelled.
    disk.leave(MIN_FREE_MIB / 2);
    for node in &cluster.nodes {
        let problem = until_submit(node, StatusCode::INSUFFICIENT_STORAGE, &mut accepted).await;
        assert_eq!(problem["code"], "no_space", "{problem}");
        assert!(
            problem["detail"].as_str().is_some_and(|words| words.contains("raft.min_free_mib")),
            "{problem}"
        );
    }
    let cancel = format!("/v1/runs/{}/cancel", accepted[0]);
    let sent = cluster.nodes[0].request(Method::POST, &cancel).send().await.expect("an answer");
    assert!(sent.status().is_success(), "{}", sent.status());

    // Full: the log's reserved space still takes a cancel, and everything can be read.
    disk.leave(0);
    cancel_at_any_time(&cluster.nodes[0], &accepted[1]).await;
    for node in &cluster.nodes {
        for run in &accepted {
            let path = format!("/v1/runs/{run}");
            until(format!("{} has run {run}", node.name), async || node.try_get(&path).await).await;
        }
    }

    // No node is restarted here, so a node that had exited would not answer.
    disk.empty();
    for node in &cluster.nodes {
        until_submit(node, StatusCode::CREATED, &mut accepted).await;
    }
    for node in &cluster.nodes {
        for run in &accepted {
            let path = format!("/v1/runs/{run}");
            until(format!("{} has run {run}", node.name), async || node.try_get(&path).await).await;
        }
    }
}

#[tokio::test]
async fn leader_with_a_nearly_full_disk_hands_over_so_that_new_work_continues() {
    let at = tempfile::tempdir().expect("a directory");
    let disk = SmallDisk::mount(at.path(), DISK_MIB).expect("this test needs permission to mount a disk");
    let plan =
        Plan { raft: format!(", min_free_mib = {MIN_FREE_MIB}, log_segment_mib = 1"), ..Plan::fake(3) };
    let mut cluster = Cluster::start_with(&plan).await;
    // Move the data of one node to the small disk while the node is stopped.
    let data = cluster.nodes[0].data();
    cluster.nodes[0].stop();
    let moved = disk.path().join("data");
    let copied = Command::new("cp").arg("-a").args([&data, &moved]).status().expect("cp");
    assert!(copied.success());
    fs::remove_dir_all(&data).expect("it was there");
    std::os::unix::fs::symlink(&moved, &data).expect("a link in its place");
    cluster.nodes[0].start();
    cluster.settled().await;
    until("node-1 leads", async || {
        // The request is refused until another node knows node-1, so repeat it.
        let asked = cluster.nodes[0].cli(&["cluster", "transfer-leader", "node-1"]);
        (asked.code == 0 && cluster.leader().await == 0).then_some(())
    })
    .await;
    let mut accepted = Vec::new();
    until_submit(&cluster.nodes[0], StatusCode::CREATED, &mut accepted).await;

    disk.leave(MIN_FREE_MIB / 2);
    until("another node leads", async || (cluster.leader().await != 0).then_some(())).await;
    for other in &cluster.nodes[1..] {
        until_submit(other, StatusCode::CREATED, &mut accepted).await;
    }
    // The node itself still refuses submits, because its own copy of the queue has no space.
    until_submit(&cluster.nodes[0], StatusCode::INSUFFICIENT_STORAGE, &mut accepted).await;
    // It still receives the runs that the others accepted.
    for run in &accepted {
        let path = format!("/v1/runs/{run}");
        until(format!("node-1 has run {run}"), async || cluster.nodes[0].try_get(&path).await).await;
    }
}
