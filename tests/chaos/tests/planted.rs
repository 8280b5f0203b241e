//! Bugs that can be planted (crates/state/faults/src/lib.rs) have the intended effect: it is visible from outside, and
//! absent without the bug.

use std::process::Command;

use chaos::cluster::{Cluster, Plan};
use chaos::faulty::{self, inject};
use chaos::node::Node;
use chaos::until;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

/// A job that ends when this file exists in its container.
const WAITS: &str = "echo begun; until test -e /tmp/over; do sleep 0.1; done";

async fn submit(node: &Node, label: &str) -> String {
    let job = json!({ "script": WAITS, "labels": [label] });
    let answer = node.request(Method::POST, "/v1/runs").json(&job).send().await.unwrap();
    assert_eq!(answer.status(), StatusCode::CREATED);
    answer.json::<Value>().await.unwrap()["id"].as_str().unwrap().to_owned()
}

async fn attempts(node: &Node, run: &str) -> Vec<Value> {
    node.get(&format!("/v1/jobs/{run}.0/attempts")).await["items"].as_array().unwrap().clone()
}

/// Waits until exactly one container runs, and returns its id.
async fn only_container(cluster: &Cluster) -> String {
    until("one container runs", async || {
        let [container] = <[String; 1]>::try_from(cluster.docker().running(&cluster.ids())).ok()?;
        Some(container)
    })
    .await
}

/// Ends the job of a run in whichever container it is now, and waits until the run has finished.
async fn end(cluster: &Cluster, ask: usize, run: &str) -> Value {
    until(format!("run {run} has finished"), async || {
        for container in cluster.docker().running(&cluster.ids()) {
            // A container may have disappeared in the meantime.
            drop(Command::new("docker").args(["exec", &container, "touch", "/tmp/over"]).output().unwrap());
        }
        let seen = cluster.nodes[ask].try_get(&format!("/v1/runs/{run}")).await?;
        seen["outcome"].is_string().then_some(seen)
    })
    .await
}

/// Starts a cluster with short leases and no planted bug.
async fn cluster(tools: &tempfile::TempDir, size: usize) -> Cluster {
    let plan = Plan {
        binary: Some(faulty::binary(tools.path())),
        more: "leases = { leader_ms = 5000, node_ms = 4000, safe_job_ms = 0 }".to_owned(),
        wires: size > 1,
        ..Plan::docker(size)
    };
    Cluster::start_with(&plan).await
}

/// Isolates a node that runs a job until the job runs on another node. Returns whether both containers ran at
/// the same time.
async fn cut_off(cluster: &Cluster, bug: &str) -> bool {
    let leader = cluster.leader().await;
    let (node, other) = cluster.others(leader);
    inject(&cluster.nodes[node], bug);
    for drained in [leader, other] {
        drop(cluster.nodes[leader].cli(&["drain", &cluster.nodes[drained].name]).expect_success());
    }
    let run = submit(&cluster.nodes[leader], "linux").await;
    let first = only_container(cluster).await;
    for drained in [leader, other] {
        drop(cluster.nodes[leader].cli(&["drain", "--off", &cluster.nodes[drained].name]).expect_success());
    }
    cluster.cut(&[(node, leader), (leader, node), (node, other), (other, node)]);
    until(format!("the job runs on another node with {bug:?}"), async || {
        cluster.docker().running(&cluster.ids()).into_iter().find(|container| *container != first)
    })
    .await;
    let both = cluster.docker().running(&cluster.ids()).contains(&first);
    cluster.heal();
    assert_eq!(end(cluster, leader, &run).await["outcome"], "succeeded");
    both
}

#[tokio::test(flavor = "multi_thread")]
async fn bug_lease_too_long_runs_a_job_on_two_nodes() {
    let tools = tempfile::tempdir().unwrap();
    for bug in ["", "bug:lease-too-long"] {
        let cluster = cluster(&tools, 3).await;
        assert_eq!(cut_off(&cluster, bug).await, !bug.is_empty(), "{bug:?}");
    }
}

/// Starts a node that has this bug from its start.
async fn one_with(tools: &tempfile::TempDir, bug: &str) -> Cluster {
    let mut cluster = cluster(tools, 1).await;
    inject(&cluster.nodes[0], bug);
    cluster.nodes[0].stop();
    cluster.nodes[0].start();
    cluster.settled().await;
    cluster
}

/// Makes a node lose its lease and delays the report of its attempt until the next attempt runs. Returns the
/// end of the node's log if the report makes it exit.
async fn late_report(tools: &tempfile::TempDir, bug: &str) -> Option<String> {
    let mut cluster = one_with(tools, bug).await;
    let node = &cluster.nodes[0];
    let run = submit(node, "linux").await;
    only_container(&cluster).await;
    let late = format!("{bug},stall:kept:20000");
    inject(node, &format!("{late},stall:heart:8000"));
    until("the first attempt has ended", async || {
        attempts(node, &run).await.first()?["outcome"].is_string().then_some(())
    })
    .await;
    inject(node, &late);
    until("the next attempt is running", async || {
        let job = node.try_get(&format!("/v1/jobs/{run}.0")).await?;
        (job["state"] == "running" && job["attempts"] != 1).then_some(())
    })
    .await;
    inject(node, bug);
    if !bug.is_empty() {
        assert_ne!(cluster.nodes[0].ended().await, 0);
        return Some(cluster.nodes[0].log_tail());
    }
    until("the report of the first attempt is refused", async || {
        (node.metric("troupe_reports_refused_total").await? > 0.0).then_some(())
    })
    .await;
    assert_eq!(end(&cluster, 0, &run).await["outcome"], "succeeded");
    None
}

#[tokio::test(flavor = "multi_thread")]
async fn bug_no_fence_check_ends_the_current_attempt_by_a_late_report() {
    let tools = ["", "bug:no-fence-check"].map(|bug| (tempfile::tempdir().unwrap(), bug));
    let [none, unchecked] = tools.each_ref().map(|(tools, bug)| late_report(tools, bug));
    let (none, unchecked) = tokio::join!(none, unchecked);
    assert_eq!(none, None);
    let words = unchecked.unwrap();
    // Debug builds check the invariants of their state.
    assert!(words.contains(r#"Violation { number: "J-2""#), "{words}");
}

#[tokio::test(flavor = "multi_thread")]
async fn bug_double_report_changes_a_finished_job() {
    let tools = tempfile::tempdir().unwrap();
    let mut cluster = one_with(&tools, "bug:double-report").await;
    let job = json!({ "script": "true" });
    let answer = cluster.nodes[0].request(Method::POST, "/v1/runs").json(&job).send().await.unwrap();
    assert_eq!(answer.status(), StatusCode::CREATED);
    assert_ne!(cluster.nodes[0].ended().await, 0);
    let words = cluster.nodes[0].log_tail();
    assert!(words.contains("a finished job never changes"), "{words}");
}

/// Kills the node of a job, and returns the job's outcome on the next node.
async fn tried_elsewhere(tools: &tempfile::TempDir, bug: &str) -> Value {
    let mut cluster = cluster(tools, 3).await;
    let leader = cluster.leader().await;
    let (node, other) = cluster.others(leader);
    for number in [leader, other] {
        drop(cluster.nodes[leader].cli(&["drain", &cluster.nodes[number].name]).expect_success());
    }
    for number in [node, other] {
        inject(&cluster.nodes[number], bug);
    }
    let run = submit(&cluster.nodes[leader], "linux").await;
    only_container(&cluster).await;
    cluster.nodes[node].kill();
    drop(cluster.nodes[leader].cli(&["drain", "--off", &cluster.nodes[other].name]).expect_success());
    end(&cluster, leader, &run).await["outcome"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn bug_adopt_by_name_adopts_the_container_of_another_attempt() {
    let tools = ["", "bug:adopt-by-name"].map(|bug| (tempfile::tempdir().unwrap(), bug));
    for ((tools, bug), outcome) in tools.iter().zip(["succeeded", "failed"]) {
        assert_eq!(tried_elsewhere(tools, bug).await, outcome, "{bug:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bug_reap_the_living_removes_running_containers() {
    let tools = tempfile::tempdir().unwrap();
    // The reaper uses short intervals from the start of the process.
    let cluster = one_with(&tools, "bug:reap-the-living").await;
    // An attempt that is reaped while it starts may fail instead of being lost.
    inject(&cluster.nodes[0], "");
    let run = submit(&cluster.nodes[0], "linux").await;
    only_container(&cluster).await;
    inject(&cluster.nodes[0], "bug:reap-the-living");
    let ended = until("an attempt has ended", async || {
        let first = attempts(&cluster.nodes[0], &run).await.first()?.clone();
        first["outcome"].is_string().then_some(first)
    })
    .await;
    assert_eq!(ended["outcome"], "lost", "{ended}");
    inject(&cluster.nodes[0], "");
    assert_eq!(end(&cluster, 0, &run).await["outcome"], "succeeded");
}
