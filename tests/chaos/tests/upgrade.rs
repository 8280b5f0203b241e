//! Nodes of two builds in one cluster (row 50 of docs/internals/bad-input.md). Three peers and then a worker are upgraded
//! from the previous release one at a time under load, and one peer is downgraded again. At every step all nodes work
//! together, builds continue in their containers, and no acknowledged submit is lost.

use std::path::PathBuf;

use chaos::addresses::Network;
use chaos::cluster::{Cluster, NO_ACTIONS, Plan};
use chaos::node::Node;
use chaos::push::{Webhook, register, run_of};
use chaos::stored::until_copied;
use chaos::submits::Submits;
use chaos::{migration, released, until, visibility};
use fixtures::GitServer;
use reqwest::Method;
use serde_json::{Value, json};

const PREVIOUS_RELEASE: &str = "0.6";
const PEERS: usize = 3;
const WORKER: usize = PEERS;

/// The node to restart, and whether it returns to the released build, which is possible until all nodes are
/// upgraded. The last step is a plain restart after that.
const STEPS: [(usize, bool); 7] =
    [(0, false), (1, false), (1, true), (1, false), (2, false), (WORKER, false), (0, false)];

/// Makes a worker ask for sources and secrets, and send and fetch a cache and an artifact.
const WORKFLOW: &str = "on: push
concurrency: { group: one, cancel-in-progress: '${{ github.run_number == 0 }}' }
jobs:
  first:
    runs-on: WORKER
    x-troupe: { resources: { memory: 64 } }
    steps:
      - uses: actions/checkout@v4
      - run: test '${{ secrets.WORD }}' = sesame; cp note cached; cp note uploaded
      - { uses: actions/cache/save@v4, with: { key: '${{ github.sha }}', path: cached } }
      - { uses: actions/upload-artifact@v4, with: { name: note, path: uploaded } }
  second:
    needs: first
    runs-on: WORKER
    x-troupe: { resources: { memory: 64 } }
    steps:
      - { uses: actions/cache/restore@v4, with: { key: '${{ github.sha }}', path: cached } }
      - { uses: actions/download-artifact@v4, with: { name: note } }
      - run: echo both $(cat cached uploaded)
";

/// Registers a repository whose jobs run on the last node.
async fn register_workflow(cluster: &Cluster) -> GitServer {
    let git = GitServer::start(&WORKFLOW.replace("WORKER", &cluster.nodes.last().unwrap().name)).unwrap();
    register(cluster, &git).await;
    let secret = cluster.nodes[0].request(Method::PUT, "/v1/repos/demo/secrets/WORD");
    assert!(secret.json(&json!({ "value": "sesame" })).send().await.unwrap().status().is_success());
    git
}

async fn workflow_runs(cluster: &Cluster, git: &GitServer, note: &str) {
    let peer = &cluster.nodes[0];
    let commit = git.commit("note", &format!("{note}\n")).unwrap();
    let run = run_of(peer, &Webhook::push(&commit, &commit).accepted(peer).await).await;
    let ended = cluster.finished(0, &run).await;
    assert_eq!(ended["outcome"], "succeeded", "{ended:#}");
    let log = peer.log_of(&format!("{run}.1/1")).await;
    assert!(log.contains(&format!("both {note} {note}\n")), "{log}");
}

/// Runs a job on each node. It is submitted through a second node and read from a third, so that every
/// protocol between nodes is used.
async fn jobs_run_everywhere(cluster: &Cluster) {
    for (number, node) in cluster.nodes.iter().enumerate() {
        let [first, second] = [1, 2].map(|offset| (number + offset) % cluster.nodes.len());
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
    let plan = Plan { binary: Some(released.clone()), workers: 1, ..Plan::fake(PEERS) }.patient();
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

/// The repositories that have a running build, on the first and the second node.
const BUILDING_REPOS: [&str; 2] = ["oldest", "old"];

/// Registers a repository, and starts its build on a node.
async fn dispatch_build(node: &Node, repo: &str, git: &GitServer) -> String {
    let settings = json!({ "clone_url": git.url(), "webhook_secret": "the secret of a build" });
    let registered =
        node.request(Method::PUT, &format!("/v1/repos/{repo}")).json(&settings).send().await.unwrap();
    assert!(registered.status().is_success());
    if repo == "old" {
        migration::switch(node, repo, "0.3");
    }

    let body = json!({ "workflow": "ci.yml", "git_ref": "main" });
    let request = node.request(Method::POST, &format!("/v1/repos/{repo}/dispatch")).json(&body);
    let made: Value = request.send().await.unwrap().json().await.unwrap();
    run_of(node, made["delivery"].as_str().unwrap()).await
}

/// Starts an ad hoc build on each node and those of `BUILDING_REPOS`, waits until all print output, and returns their runs.
async fn begin_builds(cluster: &Cluster) -> Vec<String> {
    let mut runs = Vec::new();
    for node in &cluster.nodes {
        let job = json!({ "script": BUILD, "labels": [node.name], "memory_mib": 64 });
        runs.push(node.submit(&job).await);
    }

    for (repo, node) in BUILDING_REPOS.into_iter().zip(&cluster.nodes) {
        let size = json!({ "resources": { "cpus": 0.1, "memory": 64 } });
        let job = json!({ "runs-on": node.name, "x-troupe": size, "steps": [{ "run": BUILD }] });
        let git =
            GitServer::start(&json!({ "on": "workflow_dispatch", "jobs": { "build": job } }).to_string())
                .unwrap();
        let run = dispatch_build(node, repo, &git).await;
        until_output(cluster, &run).await;
        runs.push(run);
    }

    for run in &runs {
        until_output(cluster, run).await;
    }
    runs
}

async fn until_output(cluster: &Cluster, run: &str) {
    until(format!("run {run} has output"), async || {
        let log = format!("/v1/attempts/{run}.0/1/log");
        let answer = cluster.nodes[0].request(Method::GET, &log).send().await.ok()?;
        answer.text().await.ok()?.contains("line 1\n").then_some(())
    })
    .await;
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
        // The log of a workflow's job also has lines about its steps.
        let is_printed = |line: &&str| line.starts_with("line ") || *line == "end\n";
        let log = String::from_iter(log.split_inclusive('\n').filter(is_printed));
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
    let more = format!("{NO_ACTIONS}leases = {{ leader_ms = 90000, node_ms = 60000 }}");
    let plan =
        Plan { binary: Some(released.clone()), workers: 1, slots: 3, more, ..Plan::docker(PEERS) }.patient();
    let mut cluster = Cluster::create_stopped(&plan, tempfile::tempdir().unwrap(), Network::unique()).await;
    migration::configure(&cluster, "0.2");
    cluster.form().await;

    let git = register_workflow(&cluster).await;
    migration::switch(&cluster.nodes[0], "demo", "0.5");
    let runs = begin_builds(&cluster).await;
    let containers = cluster.docker().running(&cluster.ids());
    assert_eq!(containers.len(), runs.len());
    let submits = Submits::start(&cluster.nodes);
    for (node, back) in STEPS {
        if node == WORKER {
            workflow_runs(&cluster, &git, "after the peers").await;
            assert_eq!(cluster.nodes[0].get("/v1/cluster").await["release"], PREVIOUS_RELEASE);
        }
        replace(&mut cluster, node, back.then(|| released.clone())).await;
        submits.more(30).await;
        if back {
            workflow_runs(&cluster, &git, "among the peers").await;
        }
    }
    let seen = submits.end().await;
    cluster.agreed_on(released::CURRENT).await;
    let migrated = ["demo", "old", "oldest", migration::CLUSTER];
    assert_eq!(migration::recorded(&cluster.nodes[0]).await, migrated);
    workflow_runs(&cluster, &git, "after the worker").await;
    jobs_run_everywhere(&cluster).await;
    let restarted = end_builds(&cluster, &runs, &containers).await;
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

fn peer_and_worker() -> Plan {
    Plan { workers: 1, more: NO_ACTIONS.to_owned(), ..Plan::fake(1) }.patient()
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_that_is_away_delays_the_agreement_and_works_when_it_returns() {
    let binary = Some(released::binary(released::PREVIOUS).unwrap());
    let mut cluster = Cluster::start_with(&Plan { binary, ..peer_and_worker() }).await;
    let git = register_workflow(&cluster).await;
    cluster.nodes[1].stop();
    replace(&mut cluster, 0, None).await;
    cluster.start_node(1);
    workflow_runs(&cluster, &git, "returned").await;
    assert_eq!(cluster.nodes[0].get("/v1/cluster").await["release"], PREVIOUS_RELEASE);

    replace(&mut cluster, 1, None).await;
    cluster.agreed_on(released::CURRENT).await;
    workflow_runs(&cluster, &git, "upgraded").await;
    // Neither the cluster nor its repository was behind.
    assert_eq!(migration::recorded(&cluster.nodes[0]).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn upgraded_peer_gives_a_step_its_secret_before_the_agreement() {
    let binary = Some(released::binary(released::PREVIOUS).unwrap());
    let plan = Plan { binary, more: NO_ACTIONS.to_owned(), ..Plan::fake(2) }.patient();
    let mut cluster = Cluster::start_with(&plan).await;
    let git = register_workflow(&cluster).await;

    replace(&mut cluster, 1, None).await;
    workflow_runs(&cluster, &git, "mixed").await;
    assert_eq!(cluster.nodes[0].get("/v1/cluster").await["release"], PREVIOUS_RELEASE);
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_of_the_previous_release_joins_after_the_agreement_and_gets_jobs() {
    let mut cluster = Cluster::start_with(&peer_and_worker()).await;
    cluster.agreed_on(released::CURRENT).await;
    let git = register_workflow(&cluster).await;

    cluster.destroy(1);
    drop(cluster.nodes[0].cli(&["cluster", "remove", "node-2"]).expect_success());
    cluster.nodes[1].binary = Some(released::binary(released::PREVIOUS).unwrap());
    cluster.join_worker(1).await;

    workflow_runs(&cluster, &git, "behind").await;
    cluster.runs_job_on("node-2").await;
}

#[test]
fn scenarios_of_the_previous_release_keep_their_effects() {
    let candidate = chaos::binary::troupe();
    let output = chaos::binary::script("compare-releases/compare.py", &[candidate.to_str().unwrap()]);
    let printed = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
}

#[tokio::test(flavor = "multi_thread")]
async fn upgraded_follower_catches_up_with_a_leader_of_the_previous_release() {
    let binary = released::binary(released::PREVIOUS).unwrap();
    let mut cluster =
        Cluster::start_with(&Plan { binary: Some(binary), ..Plan::fake(PEERS).patient() }).await;
    cluster.agreed_on(PREVIOUS_RELEASE).await;
    let leader = cluster.leader().await;
    let (upgraded, _) = cluster.others(leader);
    cluster.nodes[upgraded].stop();
    cluster.nodes[upgraded].binary = None;
    cluster.start_node(upgraded);
    cluster.settled().await;

    visibility::try_changes(&cluster.nodes[leader], &cluster.nodes[upgraded], 50).await.assert_all_seen();
}
