//! Jobs on workers while no peer answers.

use std::time::Duration;

use chaos::cluster::{Cluster, NO_ACTIONS, Plan};
use chaos::node::Node;
use chaos::push::{Webhook, register, run_of};
use chaos::{stored, until};
use fixtures::GitServer;
use serde_json::{Value, json};

const SHORT_LEASES: &str = "leases = { leader_ms = 5000, node_ms = 3000 }\n";
/// Exceeds the difference between the two [`SHORT_LEASES`].
const REST_OF_LEADER_LEASE: Duration = Duration::from_secs(3);

/// Each job counts until the test lets it end. `build` then needs a peer for its artifacts.
const WORKFLOW: &str = "on: push
jobs:
  prepare:
    runs-on: worker
    x-troupe: { resources: { memory: 64 } }
    steps:
      - run: echo prepared >input
      - { uses: actions/upload-artifact@v4, with: { name: input, path: input } }
  build:
    needs: prepare
    runs-on: worker
    x-troupe: { resources: { memory: 64 } }
    steps:
      - run: COUNT
      - uses: actions/download-artifact@v4
        with: { name: input }
      - run: cp input output; echo has $(cat output)
      - { uses: actions/upload-artifact@v4, with: { name: output, path: output } }
  deploy:
    needs: prepare
    runs-on: worker
    environment: live
    x-troupe: { resources: { memory: 64 } }
    steps:
      - run: COUNT
";
const COUNT: &str = "i=0; until [ -e /tmp/end ]; do echo line $i; i=$((i + 1)); sleep 0.1; done; echo end $i; touch /tmp/ended";

async fn start(peers: usize, workers: usize, leases: &str) -> Cluster {
    let plan = Plan { workers, wires: true, more: [NO_ACTIONS, leases].concat(), ..Plan::docker(peers) };
    let cluster = Cluster::start_with(&Plan { labels: ", 'worker'", ..plan }).await;
    for peer in &cluster.nodes[..peers] {
        drop(cluster.nodes[0].cli(&["drain", &peer.name]).expect_success());
    }
    cluster
}

async fn until_counting(node: &Node, job: &str) {
    until(format!("{job} counts"), async || node.cli(&["logs", job]).out.contains("line 1").then_some(()))
        .await;
}

fn containers(cluster: &Cluster) -> Vec<String> {
    cluster.docker().running(&cluster.ids())
}

fn end_scripts(cluster: &Cluster) {
    for container in containers(cluster) {
        cluster.docker().lines(&["exec", "--detach", &container, "touch", "/tmp/end"]);
    }
}

async fn attempts(node: &Node, job: &str) -> Vec<Value> {
    node.get(&format!("/v1/jobs/{job}/attempts")).await["items"].as_array().unwrap().clone()
}

/// Checks that the job's first attempt has succeeded, and that its log has every line once. Returns their number.
async fn ran_once_with_whole_log(node: &Node, job: &str) -> usize {
    let attempts = attempts(node, job).await;
    assert_eq!(Vec::from_iter(attempts.iter().map(|one| &one["outcome"])), ["succeeded"], "{attempts:?}");
    let log = node.log_of(&format!("{job}/1")).await;
    let counted =
        Vec::from_iter(log.lines().filter(|line| line.starts_with("line ") || line.starts_with("end ")));
    let count = counted.len() - 1;
    let whole = (0..count).map(|number| format!("line {number}")).chain([format!("end {count}")]);
    assert_eq!(counted, Vec::from_iter(whole));
    count
}

#[tokio::test(flavor = "multi_thread")]
async fn build_outlives_its_only_peer_and_a_deployment_is_not_repeated() {
    let mut cluster = start(1, 1, SHORT_LEASES).await;
    let git = GitServer::start(&WORKFLOW.replace("COUNT", COUNT)).unwrap();
    register(&cluster, &git).await;
    let delivery = Webhook::push(&git.head().unwrap(), "d-1").accepted(&cluster.nodes[0]).await;
    let run = run_of(&cluster.nodes[0], &delivery).await;
    let [build, deploy] = [1, 2].map(|index| format!("{run}.{index}"));
    until_counting(&cluster.nodes[0], &build).await;
    until_counting(&cluster.nodes[0], &deploy).await;

    cluster.nodes[0].kill();
    let left = until("the deployment has ended with the lease", async || {
        <[String; 1]>::try_from(containers(&cluster)).ok()
    })
    .await;
    end_scripts(&cluster);
    until("the build has come to a step that needs a peer", async || {
        cluster.docker().lines(&["exec", &left[0], "ls", "/tmp"]).contains(&"ended".to_owned()).then_some(())
    })
    .await;
    cluster.start_node(0);

    let peer = &cluster.nodes[0];
    let ended = cluster.finished(0, &run).await;
    ran_once_with_whole_log(peer, &build).await;
    assert!(peer.log_of(&format!("{build}/1")).await.contains("\nhas prepared\n"));
    let deployments = attempts(peer, &deploy).await;
    assert_eq!((deployments.len(), &ended["jobs"][2]["outcome"]), (1, &json!("lost")), "{deployments:?}");
    assert!(peer.cli(&["run", "show", &run]).out.contains("is not tried again"));
}

#[tokio::test(flavor = "multi_thread")]
async fn result_of_a_cut_off_worker_counts_unless_another_node_has_taken_its_job() {
    let cluster = start(1, 1, SHORT_LEASES).await;
    let peer = &cluster.nodes[0];
    let worker = &cluster.nodes[1];
    let script = format!("[ $CI_RUN_ATTEMPT = 1 ] || exit 0; {COUNT}");
    let cut_off_during_a_job = async || {
        let run = peer.submit(&json!({ "script": script, "memory_mib": 64 })).await;
        until_counting(peer, &format!("{run}.0")).await;
        cluster.cut(&[(0, 1), (1, 0)]);
        run
    };

    let run = cut_off_during_a_job().await;
    worker.logs("attempts that hold no lock go on").await;
    peer.health_with("no link to node-2, where jobs were running").await;
    cluster.heal();
    end_scripts(&cluster);
    cluster.finished(0, &run).await;
    ran_once_with_whole_log(peer, &format!("{run}.0")).await;

    let run = cut_off_during_a_job().await;
    drop(peer.cli(&["drain", "--off", &peer.name]).expect_success());
    assert_eq!(cluster.finished(0, &run).await["outcome"], "succeeded");
    assert_eq!(containers(&cluster).len(), 1, "the worker does not know yet");
    cluster.heal();
    until("the worker has ended its attempt", async || containers(&cluster).is_empty().then_some(())).await;
    assert_eq!(attempts(peer, &format!("{run}.0")).await[0]["outcome"], "lost");
}

#[tokio::test(flavor = "multi_thread")]
async fn build_ends_when_no_peer_returns_in_time() {
    let mut cluster =
        start(1, 1, "leases = { leader_ms = 3000, node_ms = 2000, safe_job_ms = 5000 }\n").await;
    let run = cluster.nodes[0].submit(&json!({ "script": COUNT, "memory_mib": 64 })).await;
    until_counting(&cluster.nodes[0], &format!("{run}.0")).await;
    cluster.nodes[0].kill();
    cluster.nodes[1].logs("attempts that hold no lock go on").await;
    until("the container has ended", async || containers(&cluster).is_empty().then_some(())).await;
}

/// Uses the default leases. Half of the builds end during the absence, and the others after it.
#[tokio::test(flavor = "multi_thread")]
async fn no_build_is_repeated_after_five_minutes_without_peers() {
    const HALF_OF_ABSENCE: Duration = Duration::from_secs(150);
    let mut cluster = start(3, 2, "").await;
    let mut runs = Vec::new();
    for _ in 0..4 {
        runs.push(cluster.nodes[0].submit(&json!({ "script": COUNT, "memory_mib": 64 })).await);
        until_counting(&cluster.nodes[0], &format!("{}.0", runs.last().unwrap())).await;
    }
    cluster.nodes[..3].iter_mut().for_each(Node::kill);
    tokio::time::sleep(HALF_OF_ABSENCE).await;
    let running = containers(&cluster);
    assert_eq!(running.len(), runs.len());
    for container in running.iter().step_by(2) {
        cluster.docker().lines(&["exec", "--detach", container, "touch", "/tmp/end"]);
    }
    tokio::time::sleep(HALF_OF_ABSENCE).await;
    cluster.start_all();
    cluster.settled().await;
    end_scripts(&cluster);
    for run in runs {
        for (number, peer) in cluster.nodes[..3].iter().enumerate() {
            cluster.finished(number, &run).await;
            let lines = ran_once_with_whole_log(peer, &format!("{run}.0")).await;
            println!("{run} at {}: one attempt, {lines} lines", peer.name);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn download_on_a_peer_waits_for_the_peers_that_have_the_artifact() {
    let plan = Plan { more: [NO_ACTIONS, SHORT_LEASES].concat(), ..Plan::docker(3) };
    let mut cluster = Cluster::start_with(&plan).await;
    let workflow = WORKFLOW[..WORKFLOW.find("  deploy:").unwrap()].replace("COUNT", COUNT);
    let git =
        GitServer::start(&workflow.replacen("worker", "node-2", 1).replace("worker", "node-1")).unwrap();
    register(&cluster, &git).await;
    let delivery = Webhook::push(&git.head().unwrap(), "d-1").accepted(&cluster.nodes[0]).await;
    let run = run_of(&cluster.nodes[0], &delivery).await;
    let build = format!("{run}.1");
    until_counting(&cluster.nodes[0], &build).await;

    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    // The node may have been chosen for the second copy.
    for blob in stored::blobs(&cluster.nodes[0].data()) {
        std::fs::remove_file(blob.path).unwrap();
    }
    end_scripts(&cluster);
    cluster.nodes[0].logs("a job waits for a leader, because no copy of its artifact answers").await;
    cluster.start_all();
    cluster.finished(0, &run).await;
    ran_once_with_whole_log(&cluster.nodes[0], &build).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_that_has_lost_its_quorum_keeps_its_build_beside_a_deployment() {
    let plan = Plan { more: [NO_ACTIONS, SHORT_LEASES].concat(), ..Plan::docker(3) };
    let mut cluster = Cluster::start_with(&plan).await;
    cluster.let_lead(0).await;
    let git = GitServer::start(&WORKFLOW.replace("COUNT", COUNT).replace("worker", "node-1")).unwrap();
    register(&cluster, &git).await;
    let delivery = Webhook::push(&git.head().unwrap(), "d-1").accepted(&cluster.nodes[0]).await;
    let run = run_of(&cluster.nodes[0], &delivery).await;
    let [build, deploy] = [1, 2].map(|index| format!("{run}.{index}"));
    until_counting(&cluster.nodes[0], &build).await;
    until_counting(&cluster.nodes[0], &deploy).await;

    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    cluster.nodes[0].logs("attempts that hold no lock go on").await;
    // The absence must also outlast the lease as the leader counts it. Without a quorum, the leader
    // shows no sign of that.
    tokio::time::sleep(REST_OF_LEADER_LEASE).await;
    cluster.start_all();
    cluster.settled().await;
    end_scripts(&cluster);
    cluster.finished(0, &run).await;
    ran_once_with_whole_log(&cluster.nodes[0], &build).await;
}
