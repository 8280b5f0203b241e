//! Any peer is as good as any other: it shows what the cluster has acknowledged, and it does not wait for a
//! leader that was replaced.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use chaos::client::{Client, change};
use chaos::cluster::{Cluster, Plan};
use chaos::history::Answer;
use chaos::link_quality::LinkQuality;
use chaos::node::Node;
use chaos::push::{Webhook, register};
use chaos::until;
use chaos::visibility::{STALE_HEADER, try_changes};
use fixtures::GitServer;
use futures::future::join_all;
use reqwest::{Method, RequestBuilder, StatusCode};
use rustix::process::Signal;
use serde_json::json;

/// Far shorter than the timeout of proposals in [`start_cluster_that_waits`], and far longer than an election.
const PATIENCE: Duration = Duration::from_secs(30);

/// Starts three peers on which a request that waits for a silent leader outlasts the test.
async fn start_cluster_that_waits() -> Cluster {
    let cluster = Cluster::start_with(&Plan { propose_timeout_ms: Some(600_000), ..Plan::fake(3) }).await;
    cluster.agreed().await;
    cluster
}

fn submit(node: &Node, name: &str) -> RequestBuilder {
    let job = json!({ "name": name, "script": "true", "labels": ["no-such-node"] });
    node.request(Method::POST, "/v1/runs").json(&job).timeout(PATIENCE)
}

#[tokio::test(flavor = "multi_thread")]
async fn submits_outlive_a_silent_leader_and_none_is_applied_twice() {
    let cluster = start_cluster_that_waits().await;
    let leader = cluster.leader().await;
    let follower = &cluster.nodes[cluster.others(leader).0];
    let sent = AtomicUsize::new(0);
    let is_stopped = AtomicBool::new(false);

    // Clients with and without keys share batches. Returns the names that were acknowledged.
    let run_client = async |has_key: bool| {
        let mut acknowledged = Vec::new();
        while !is_stopped.load(Ordering::Relaxed) {
            let name = format!("job-{}", sent.fetch_add(1, Ordering::Relaxed));
            let request = submit(follower, &name);
            let request = if has_key { request.header("idempotency-key", &name) } else { request };
            let answer = request.send().await.expect("the follower stops waiting for the old leader");
            if answer.status() == StatusCode::CREATED {
                acknowledged.push(name);
            } else {
                let problem = answer.text().await.unwrap();
                assert!(!has_key && problem.contains("outcome_unknown"), "{name}: {problem}");
            }
        }
        acknowledged
    };
    let freeze_leader = async {
        let until_sent = async |count| {
            until("the clients go on", async || (sent.load(Ordering::Relaxed) >= count).then_some(())).await;
        };
        until_sent(30).await;
        cluster.nodes[leader].signal(Signal::STOP);
        until_sent(sent.load(Ordering::Relaxed) + 30).await;
        is_stopped.store(true, Ordering::Relaxed);
    };
    let clients = join_all([true, false, true, false, true, true].map(&run_client));
    let (acknowledged, ()) = tokio::join!(clients, freeze_leader);

    // The old leader now reads the requests that waited for it.
    cluster.nodes[leader].signal(Signal::CONT);
    cluster.nodes[leader].submit(&json!({ "name": "last", "script": "true" })).await;

    let runs = Client::of(follower).all("/v1/runs", "").await.unwrap();
    let names: BTreeSet<_> = runs.iter().map(|run| run["name"].as_str().unwrap()).collect();
    assert_eq!(names.len(), runs.len(), "a submit was applied twice");
    for name in acknowledged.concat() {
        assert!(names.contains(name.as_str()), "{name} is lost");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn webhook_and_read_do_not_wait_for_a_silent_leader() {
    let cluster = start_cluster_that_waits().await;
    let git =
        GitServer::start("on: push\njobs: { build: { runs-on: no-such-node, steps: [run: echo] } }").unwrap();
    register(&cluster, &git).await;
    let leader = cluster.leader().await;
    let follower = &cluster.nodes[cluster.others(leader).0];
    // Only a node that has caught up may say that a run is unknown.
    let read = || follower.request(Method::GET, "/v1/runs/01J9ZC3V5W6X7Y8Z9A0B1C2D3E").timeout(PATIENCE);
    // Open the links to the leader, so that the next requests are sent and get no answer.
    // Several are needed, because the node's own changes take links too.
    let submits = join_all((0..40).map(|_| change(submit(follower, "first")))).await;
    assert!(submits.iter().all(|answer| matches!(answer, Answer::Done(_))), "{submits:?}");
    assert_eq!(read().send().await.unwrap().status(), StatusCode::NOT_FOUND);

    cluster.nodes[leader].signal(Signal::STOP);
    let push = Webhook::push(&git.head().unwrap(), "one").request(&reqwest::Client::new(), &follower.url());
    let (pushed, found) = tokio::join!(push.timeout(PATIENCE).send(), read().send());

    assert_eq!(pushed.unwrap().status(), StatusCode::ACCEPTED);
    assert_eq!(found.unwrap().status(), StatusCode::NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_that_hears_the_leader_late_shows_every_acknowledged_change() {
    let cluster = Cluster::start_with(&Plan { wires: true, ..Plan::fake(3).patient() }).await;
    cluster.agreed().await;
    let leader = cluster.leader().await;
    let (late, _) = cluster.others(leader);
    let slow = LinkQuality { delay: Duration::from_millis(50), ..LinkQuality::default() };
    cluster.wires().link_quality(&[(leader, late)], slow);

    try_changes(&cluster.nodes[leader], &cluster.nodes[late], 10).await.assert_all_seen();
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_a_leader_marks_its_answers_and_calls_no_credential_wrong() {
    let mut cluster = start_cluster_that_waits().await;
    let (last, other) = cluster.others(cluster.leader().await);
    let ask = async |node: &Node, token: &str| {
        let request = reqwest::Client::new().get(node.url() + "/v1/repos").bearer_auth(token);
        let answer = request.timeout(PATIENCE).send().await.unwrap();
        (answer.status(), answer.headers().contains_key(STALE_HEADER))
    };
    let token = cluster.nodes[last].token.clone();

    let leader = cluster.leader().await;
    cluster.nodes[leader].kill();
    cluster.nodes[other].kill();
    assert_eq!(ask(&cluster.nodes[last], &token).await, (StatusCode::OK, true));
    assert_eq!(ask(&cluster.nodes[last], "unknown").await, (StatusCode::SERVICE_UNAVAILABLE, true));
    let pushed = Webhook::push(&"1".repeat(40), "one").post(&cluster.nodes[last]).await.unwrap();
    assert_eq!(pushed.status(), StatusCode::SERVICE_UNAVAILABLE);

    cluster.start_all();
    until("the node calls the token wrong", async || {
        (ask(&cluster.nodes[last], "unknown").await == (StatusCode::UNAUTHORIZED, false)).then_some(())
    })
    .await;
}

/// Prints the figures of docs/internals/measurements.md.
#[tokio::test(flavor = "multi_thread")]
async fn thousand_changes_are_seen_at_once_on_another_peer() {
    let cluster = Cluster::start_with(&Plan::fake(3).patient()).await;
    cluster.agreed().await;
    let leader = cluster.leader().await;
    let (first, second) = cluster.others(leader);
    let nodes = &cluster.nodes;

    for (role, node) in [("the leader", &nodes[leader]), ("a follower", &nodes[first])] {
        // The probe does not catch up, so it is the baseline.
        let probe = median_time(node, "/healthz").await;
        let read = median_time(node, "/v1/repos").await;
        println!("median on {role}: probe {probe:.2?}, read {read:.2?}");
    }

    let from_leader = try_changes(&nodes[leader], &nodes[first], 500).await;
    let from_follower = try_changes(&nodes[first], &nodes[second], 500).await;
    println!("acknowledged by the leader: {from_leader:?}\nacknowledged by a follower: {from_follower:?}");
    from_leader.assert_all_seen();
    from_follower.assert_all_seen();
}

async fn median_time(node: &Node, path: &str) -> Duration {
    let http = reqwest::Client::new();
    let mut times = Vec::new();
    for _ in 0..200 {
        let since = Instant::now();
        let answer = http.get(node.url() + path).bearer_auth(&node.token).send().await.unwrap();
        answer.error_for_status().unwrap().bytes().await.unwrap();
        times.push(since.elapsed());
    }

    times.sort();
    times[times.len() / 2]
}
