//! Nodes are killed while runs leave memory, indexes are deleted, and a deleted text leaves all disks.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use chaos::cluster::{Cluster, Plan, text};
use chaos::golden::{self, Seen};
use chaos::node::Node;
use chaos::stored::{blobs, until_copied};
use chaos::until;
use fixtures::disk_text::files_with;
use fixtures::wait::{Wait, saw};
use futures::{StreamExt, stream};
use reqwest::Method;
use serde_json::json;

/// Waits for the statements too, because they are among the answers.
async fn finished_runs(cluster: &Cluster, node: usize, count: usize) -> Vec<String> {
    let mut runs = Vec::new();
    for number in 0..count {
        let script = format!("echo line {number}; echo {number} > out");
        runs.push(cluster.nodes[node].submit(&json!({ "script": script, "artifacts": ["out"] })).await);
    }
    for run in &runs {
        assert_eq!(cluster.finished(node, run).await["outcome"], "succeeded");
        let _ = cluster.nodes[node].cli(&["provenance", "get", run]).expect_success();
    }
    runs
}

fn requests_about(runs: &[String]) -> Vec<String> {
    let parts = [
        "runs/RUN",
        "jobs/RUN.0",
        "attempts/RUN.0/1/log",
        "attempts/RUN.0/1/artifacts/out",
        "attempts/RUN.0/1/provenance",
    ];
    let paths = runs.iter().flat_map(|run| parts.map(|part| part.replace("RUN", run)));
    let lists = ["runs", "runs?limit=3", "runs?outcome=succeeded", "jobs"].map(str::to_owned);
    paths.chain(lists).map(|path| format!("GET /v1/{path}")).collect()
}

async fn assert_shows(node: &Node, before: &Seen) {
    let now = golden::look(node, &Vec::from_iter(before.keys().cloned())).await;
    let found = golden::differences(before, &now, u64::MAX);
    assert!(found.is_empty(), "{}:\n{}", node.name, found.join("\n"));
}

async fn old_runs(node: &Node) -> Option<u64> {
    node.try_get("/v1/storage").await?["old_runs"].as_u64()
}

async fn until_old(cluster: &Cluster, count: u64) {
    for node in cluster.running() {
        until(format!("{} has {count} old runs", node.name), async || {
            (old_runs(node).await? == count).then_some(())
        })
        .await;
    }
}

/// How far the leader has come with moving runs out of memory.
#[derive(Debug, Clone, Copy)]
enum Stage {
    RunsFinished,
    SegmentWritten,
    SegmentCopied,
    RunsArchived,
}

/// Waits until the leader has reached or passed a stage. It has passed all stages once `count` runs are old.
async fn until_stage(cluster: &Cluster, leader: usize, stage: Stage, count: u64) {
    let stored = cluster.nodes.iter().flat_map(|node| blobs(&node.data()));
    let known = BTreeSet::from_iter(stored.map(|blob| blob.digest));
    let has_new_segment = |node: usize| {
        blobs(&cluster.nodes[node].data()).iter().any(|blob| {
            !known.contains(&blob.digest)
                && fs::read(&blob.path).is_ok_and(|bytes| bytes.starts_with(b"TRH1"))
        })
    };
    let (second, third) = cluster.others(leader);
    let wait = Wait::long(format!("the leader reaches {stage:?}")).every(Duration::from_millis(2));
    wait.until(async || {
        let is_reached = match stage {
            Stage::RunsFinished => true,
            Stage::SegmentWritten => has_new_segment(leader),
            Stage::SegmentCopied => has_new_segment(second) || has_new_segment(third),
            Stage::RunsArchived => false,
        };
        (is_reached || old_runs(&cluster.nodes[leader]).await == Some(count)).then_some(())
    })
    .await;
}

fn with_short_memory() -> Plan {
    Plan {
        more: "queue.memory_seconds = 1\nbackup.interval_seconds = 0".to_owned(),
        slots: 8,
        ..Plan::fake(3)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_answer_changes_when_nodes_die_while_runs_leave_memory() {
    let mut cluster = Cluster::start_with(&with_short_memory()).await;
    let mut runs = Vec::new();
    for stage in [Stage::RunsFinished, Stage::SegmentWritten, Stage::SegmentCopied, Stage::RunsArchived] {
        let leader = cluster.leader().await;
        let (witness, third) = cluster.others(leader);
        runs.extend(finished_runs(&cluster, witness, 4).await);
        let before = golden::look(&cluster.nodes[witness], &requests_about(&runs)).await;
        assert!(before.values().all(|answer| answer.code == 200), "{before:#?}");
        until_stage(&cluster, leader, stage, runs.len() as u64).await;
        cluster.nodes[leader].kill();
        until_old(&cluster, runs.len() as u64).await;
        assert_shows(&cluster.nodes[third], &before).await;

        let _maybe_none_yet = fs::remove_dir_all(cluster.nodes[leader].data().join("index"));
        cluster.start_node(leader);
        cluster.settled().await;
        until_old(&cluster, runs.len() as u64).await;
        assert_shows(&cluster.nodes[leader], &before).await;
        until_copied(&cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn old_runs_outlive_their_blobs_in_an_index_and_their_cluster_in_a_backup() {
    let mut cluster = Cluster::start_with(&with_short_memory()).await;
    let runs = finished_runs(&cluster, 0, 3).await;
    until_old(&cluster, 3).await;
    let mut before = golden::look(&cluster.nodes[0], &requests_about(&runs)).await;
    let [small, whole] = ["small", "whole"].map(|name| cluster.dir.path().join(name));
    for args in [&[text(&small)][..], &[text(&whole), "--blobs"]] {
        let _ = cluster.nodes[1].cli(&[&["cluster", "backup"], args].concat()).expect_success();
    }

    // Only the first node's index is left of the records.
    for node in &mut cluster.nodes {
        node.stop();
        for blob in
            blobs(&node.data()).iter().filter(|blob| fs::read(&blob.path).unwrap().starts_with(b"TRH1"))
        {
            fs::remove_file(&blob.path).unwrap();
        }
    }
    for node in &cluster.nodes[1..] {
        fs::remove_dir_all(node.data().join("index")).unwrap();
    }
    cluster.start_all();
    until("the third node has the runs again", async || cluster.nodes[2].try_get("/v1/runs").await).await;
    assert_shows(&cluster.nodes[2], &before).await;

    cluster.nodes.iter_mut().for_each(Node::kill);
    for backup in [whole, small] {
        let node = &mut cluster.nodes[0];
        fs::remove_dir_all(node.data()).unwrap();
        let _ = node
            .cli(&["cluster", "restore", text(&backup), "--config", text(&node.config_file())])
            .expect_success();
        node.start();
        until("the node answers", async || node.try_get("/v1/runs").await).await;
        assert_shows(node, &before).await;
        node.kill();
        before.retain(|request, _| request.starts_with("GET /v1/runs"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_text_leaves_all_disks() {
    const LEAK: &str = "7777-leak";
    /// More than lie between two snapshots and are kept after one.
    const ENTRIES: usize = 45_000;
    let cluster =
        Cluster::start_with(&Plan { raft: ", log_segment_mib = 1".to_owned(), ..with_short_memory() }).await;
    let node = &cluster.nodes[0];
    let script = format!("echo {LEAK} | tee out");
    let leaking = node.submit(&json!({ "script": script, "artifacts": ["out"] })).await;
    let others = finished_runs(&cluster, 0, 2).await;
    until_old(&cluster, 3).await;
    let holders = || Vec::from_iter(cluster.nodes.iter().flat_map(|node| files_with(&node.data(), LEAK)));
    for folder in ["blobs", "index", "log"] {
        until(format!("{folder}/ has the text"), async || {
            holders().iter().any(|file| file.iter().any(|part| part == folder)).then_some(())
        })
        .await;
    }
    let _ = node.cli(&["run", "delete", &leaking]).expect_success();
    let before = golden::look(node, &requests_about(&others)).await;

    let _ = node
        .cli(&["repo", "add", "demo", "http://127.0.0.1:1/demo.git", "--secret", "not in use", "--no-check"])
        .expect_success();
    let write = async |_| {
        let request =
            || node.request(Method::PUT, "/v1/repos/demo/variables/FILLER").json(&json!({ "value": "" }));
        until("a variable is set", async || request().send().await.ok()?.status().is_success().then_some(()))
            .await;
    };
    stream::iter(0..ENTRIES).for_each_concurrent(128, write).await;
    // Nodes keep unused files for an hour.
    let long_ago = SystemTime::now() - Duration::from_secs(7200);
    for file in holders() {
        for path in [&*file, file.parent().unwrap()] {
            let _maybe_gone = File::open(path).and_then(|open| open.set_modified(long_ago));
        }
    }
    // They look for such files every ten minutes.
    let swept =
        Wait::new("no disk has the text").limit(Duration::from_secs(1300)).every(Duration::from_secs(15));
    swept
        .until(async || {
            Some(holders()).inspect(|files| saw(format_args!("{files:#?}"))).filter(Vec::is_empty)
        })
        .await;
    assert_shows(&cluster.nodes[1], &before).await;
}
