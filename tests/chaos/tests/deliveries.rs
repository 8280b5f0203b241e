//! Webhooks sent to several nodes (row 3 of docs/internals/bad-input.md), without a quorum (row 11), while the git
//! server is down, and with bugs that crash their expansion.

use std::fs;

use chaos::cluster::{Cluster, Plan};
use chaos::faulty::{self, inject};
use chaos::push::{Webhook, register, run_of};
use chaos::until;
use fixtures::GitServer;
use reqwest::StatusCode;
use serde_json::Value;

// No node has this label, so the runs stay queued, which is enough for these tests.
const WORKFLOW: &str = "on: push
jobs:
  build:
    runs-on: no-such-node
    steps:
      - run: 'true'
";

#[tokio::test(flavor = "multi_thread")]
async fn delivery_to_all_nodes_at_once_creates_one_run() {
    let cluster = Cluster::start(3).await;
    let git = GitServer::start(WORKFLOW).unwrap();
    register(&cluster, &git).await;
    let webhook = Webhook::push(&git.head().unwrap(), "d-1");
    let posts = |node: usize| webhook.accepted(&cluster.nodes[node]);
    let (one, two, three) = tokio::join!(posts(0), posts(1), posts(2));
    assert_eq!((&one, &one), (&two, &three));
    // A later repetition is recognized, too.
    assert_eq!(webhook.accepted(&cluster.nodes[1]).await, one);
    let run = run_of(&cluster.nodes[2], &one).await;
    let runs = cluster.nodes[2].get("/v1/runs").await;
    let ids: Vec<_> = runs["items"].as_array().unwrap().iter().map(|run| &run["id"]).collect();
    assert_eq!(ids, [&Value::from(run)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn push_waits_for_its_git_server_and_shows_the_reason() {
    let cluster = Cluster::start(3).await;
    let mut git = GitServer::start(WORKFLOW).unwrap();
    register(&cluster, &git).await;
    git.stop().unwrap();
    let webhook = Webhook::push(&git.head().unwrap(), "d-1");
    let delivery = webhook.accepted(&cluster.nodes[0]).await;
    let waiting = until("the delivery shows why it waits", async || {
        let seen = cluster.nodes[1].try_get(&format!("/v1/deliveries/{delivery}")).await?;
        seen["reason"].as_str().is_some_and(|reason| !reason.is_empty()).then_some(seen)
    })
    .await;
    assert_eq!(waiting["state"], "pending");
    let reason = waiting["reason"].as_str().unwrap();
    let url = git.url();
    let host = url.trim_start_matches("git://").split(':').next().unwrap();
    assert!(reason.contains(host) && reason.contains("Connection refused"), "{reason}");
    git.resume().unwrap();
    let run = run_of(&cluster.nodes[2], &delivery).await;
    assert_eq!(cluster.nodes[2].get(&format!("/v1/runs/{run}")).await["commit"], git.head().unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn webhooks_are_refused_without_a_quorum_and_accepted_again_with_one() {
    let mut cluster = Cluster::start(3).await;
    let git = GitServer::start(WORKFLOW).unwrap();
    register(&cluster, &git).await;
    let leader = cluster.leader().await;
    let (first, second) = cluster.others(leader);
    cluster.nodes[leader].kill();
    cluster.nodes[first].kill();
    let webhook = Webhook::push(&git.head().unwrap(), "d-1");
    let answer = webhook.post(&cluster.nodes[second]).await.unwrap();
    assert_eq!(answer.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert!(answer.headers().contains_key("retry-after"));
    assert_eq!(answer.headers()["content-type"], "application/problem+json");
    // Reads are still answered.
    assert_eq!(cluster.nodes[second].get("/v1/runs").await["items"], Value::Array(Vec::new()));

    cluster.nodes[first].start();
    cluster.leader().await;
    let delivery = webhook.accepted(&cluster.nodes[second]).await;
    let run = run_of(&cluster.nodes[second], &delivery).await;
    // The old leader learns what happened while it was down.
    cluster.nodes[leader].start();
    cluster.nodes[leader].get(&format!("/v1/runs/{run}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bugs_that_exhaust_memory_or_stack_cost_one_run_and_no_node() {
    let tools = tempfile::tempdir().unwrap();
    let plan = Plan { binary: Some(faulty::binary(tools.path())), ..Plan::fake(3).patient() };
    let mut cluster = Cluster::start_with(&plan).await;
    // The leader decides `second` once `first` is skipped.
    let git = GitServer::start(
        "on: push
jobs:
  first: {if: false, runs-on: no-such-node, steps: [{run: 'true'}]}
  second: {needs: first, if: needs.first.result == 'success', runs-on: no-such-node, steps: [{run: 'true'}]}
",
    )
    .unwrap();
    register(&cluster, &git).await;
    let push_with = async |bug: &str| {
        cluster.nodes.iter().for_each(|node| inject(node, bug));
        let commit = git.commit("bug", bug).unwrap();
        let delivery = Webhook::push(&commit, &commit).accepted(&cluster.nodes[0]).await;
        cluster.finished(0, &run_of(&cluster.nodes[0], &delivery).await).await
    };

    let run = push_with("bug:exhaust-memory").await;
    let error = "workflows: gave up after 3 tries: the process that read the workflow files ran out of memory \
                 (the limit is 512 MiB)";
    assert_eq!((&run["outcome"], &run["error"]), (&"failed".into(), &error.into()));
    let run = push_with("bug:overflow-stack").await;
    assert_eq!(run["outcome"], "failed");
    assert!(run["jobs"][1]["reason"].as_str().unwrap().ends_with("ran out of stack"), "{run}");
    let run = push_with("").await;
    assert_eq!(run["jobs"][1]["outcome"], "skipped", "{run}");

    assert_eq!(cluster.nodes[0].get("/v1/runs").await["items"].as_array().unwrap().len(), 3);
    for node in &mut cluster.nodes {
        assert_eq!(node.has_ended(), None, "{}", node.name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_expands_deliveries_after_its_binary_was_replaced() {
    // Beside the binary, because a link is on the same file system and takes no time.
    let built = chaos::binary::troupe();
    let dir = tempfile::tempdir_in(built.parent().unwrap()).unwrap();
    let binary = dir.path().join("troupe");
    fs::hard_link(&built, &binary).unwrap();
    let cluster = Cluster::start_with(&Plan { binary: Some(binary.clone()), ..Plan::fake(1) }).await;
    fs::remove_file(&binary).unwrap();
    fs::write(&binary, "another release").unwrap();
    let git = GitServer::start(WORKFLOW).unwrap();
    register(&cluster, &git).await;
    let delivery = Webhook::push(&git.head().unwrap(), "d-1").accepted(&cluster.nodes[0]).await;
    let run = run_of(&cluster.nodes[0], &delivery).await;
    assert_eq!(cluster.nodes[0].get(&format!("/v1/runs/{run}")).await["jobs"][0]["name"], "build");
}
