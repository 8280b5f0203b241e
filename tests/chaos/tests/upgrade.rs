//! Nodes of two builds in one cluster (row 50 of docs/internals/bad-input.md). The nodes are upgraded from the previous
//! release one at a time under load, and one is downgraded again. At every step all nodes work together,
//! builds continue in their containers, and no acknowledged submit is lost.

use std::path::PathBuf;

use chaos::cluster::{Cluster, Plan};
use chaos::stored::until_copied;
use chaos::submits::Submits;
use chaos::{released, until};
use reqwest::Method;
use serde_json::json;

/// The node to restart, and whether it returns to the released build, which is possible until all nodes are
/// upgraded. The last step is a plain restart after that.
const STEPS: [(usize, bool); 6] = [(0, false), (1, false), (1, true), (1, false), (2, false), (0, false)];

/// Runs a job on each node. It is submitted through a second node and read from the third, so that every
/// protocol between nodes is used.
async fn jobs_run_everywhere(cluster: &Cluster) {
    for (number, node) in cluster.nodes.iter().enumerate() {
        let (first, second) = cluster.others(number);
        let job = json!({ "script": format!("echo run by {}", node.name), "labels": [node.name] });
        let run = cluster.nodes[first].submit(&job).await;
        let ended = cluster.finished(second, &run).await;
        assert_eq!(ended["outcome"], "succeeded", "{ended}");
        let log = cluster.nodes[second].bytes(&format!("/v1/attempts/{run}.0/1/log")).await;
        assert_eq!(String::from_utf8(log).unwrap(), format!("run by {}\n", node.name));
    }
}

async fn replace(cluster: &mut Cluster, number: usize, binary: Option<PathBuf>) {
    let node = &mut cluster.nodes[number];
    node.stop();
    node.binary = binary;
    node.start();
    cluster.settled().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn submits_survive_a_rolling_upgrade_with_one_downgrade() {
    let released = released::binary(released::PREVIOUS).unwrap();
    let plan = Plan { binary: Some(released.clone()), ..Plan::fake(3) }.patient();
    let mut cluster = Cluster::start_with(&plan).await;
    let submits = Submits::start(&cluster.nodes);
    submits.more(30).await;
    for (node, back) in STEPS {
        replace(&mut cluster, node, back.then(|| released.clone())).await;
        submits.more(30).await;
        jobs_run_everywhere(&cluster).await;
    }
    let seen = submits.end().await;
    seen.all_are_in(&cluster.nodes).await;
    // Each log gets its copies, whichever build wrote it.
    assert_eq!(until_copied(&cluster).await["blobs"], STEPS.len() * cluster.nodes.len());
    // Submits fail if they were sent to a node that was stopping, or were on their way to a stopping leader.
    println!("{} acknowledged, {} not: {:?}", seen.accepted.len(), seen.failed.len(), seen.failed);
}

/// Prints numbered lines until it is told to end.
const BUILD: &str = "n=0; until test -e /tmp/go; do n=$((n + 1)); echo line $n; sleep 0.2; done; echo end";

/// Starts a build on each node, waits until all print output, and returns their runs.
async fn begin_builds(cluster: &Cluster) -> Vec<String> {
    let mut runs = Vec::new();
    for node in &cluster.nodes {
        let job = json!({ "script": BUILD, "labels": [node.name], "memory_mib": 64 });
        runs.push(node.submit(&job).await);
    }
    for run in &runs {
        until(format!("run {run} has output"), async || {
            let log = format!("/v1/attempts/{run}.0/1/log");
            let answer = cluster.nodes[0].request(Method::GET, &log).send().await.ok()?;
            answer.text().await.ok()?.contains("line 1\n").then_some(())
        })
        .await;
    }
    runs
}

/// Ends the builds and returns how many attempts there were beyond the first of each job.
async fn end_builds(cluster: &Cluster, runs: &[String], containers: &[String]) -> u64 {
    for container in containers {
        let told = cluster.docker().command(&["exec", container, "touch", "/tmp/go"]).output().unwrap();
        assert!(told.status.success(), "{}", String::from_utf8_lossy(&told.stderr));
    }
    let mut restarted = 0;
    for run in runs {
        let ended = cluster.finished(0, run).await;
        assert_eq!(ended["outcome"], "succeeded", "{ended:#}");
        restarted += ended["jobs"][0]["attempts"].as_u64().unwrap() - 1;
        let log = cluster.nodes[0].bytes(&format!("/v1/attempts/{run}.0/1/log")).await;
        let log = String::from_utf8(log).unwrap();
        let lines = log.lines().count();
        let whole: String = (1..lines).map(|number| format!("line {number}\n")).collect();
        assert!(log == whole + "end\n", "a line is missing or duplicated:\n{log}");
    }
    restarted
}

#[tokio::test(flavor = "multi_thread")]
async fn builds_continue_during_a_rolling_upgrade_with_one_downgrade() {
    let released = released::binary(released::PREVIOUS).unwrap();
    // Long enough for a node to restart on a slow machine.
    let more = "leases = { leader_ms = 90000, node_ms = 60000 }".to_owned();
    let plan =
        Plan { binary: Some(released.clone()), more, warm_containers: None, ..Plan::docker(3) }.patient();
    let mut cluster = Cluster::start_with(&plan).await;
    let runs = begin_builds(&cluster).await;
    let containers = cluster.docker().running(&cluster.ids());
    assert_eq!(containers.len(), runs.len());
    let submits = Submits::start(&cluster.nodes);
    for (node, back) in STEPS {
        replace(&mut cluster, node, back.then(|| released.clone())).await;
        submits.more(30).await;
    }
    jobs_run_everywhere(&cluster).await;
    let restarted = end_builds(&cluster, &runs, &containers).await;
    let seen = submits.end().await;
    seen.all_are_in(&cluster.nodes).await;
    println!(
        "{} restarts of nodes: {} builds continued, {restarted} attempts restarted; {} submits acknowledged, 0 of them lost, {} not \
         acknowledged",
        STEPS.len(),
        runs.len(),
        seen.accepted.len(),
        seen.failed.len(),
    );
    assert_eq!(restarted, 0);
}
