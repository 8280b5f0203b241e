//! Saturates the bulk links between the peers, or their processors and their disk. Neither is a fault, so no node may
//! start an election. Prints the measured times, but asserts none.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use chaos::client::Client;
use chaos::cluster::{Cluster, Plan};
use chaos::node::Node;
use chaos::push::{Webhook, register, run_of};
use chaos::until;
use fixtures::GitServer;
use fixtures::wait::Wait;
use futures::future::join_all;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Size of the file that is fetched repeatedly.
const BYTES: usize = 256 << 20;
/// Number of readers at each of two followers. The leader gets twice as many.
const READERS: usize = 4;
/// Duration of each phase.
const LENGTH: Duration = Duration::from_secs(10);

const HEARTBEATS: &str = "troupe_raft_heartbeat_seconds";

/// Returns the histogram of the leader's heartbeats: the number of heartbeats up to each bound in
/// microseconds.
async fn heartbeats(leader: &Node) -> BTreeMap<u64, f64> {
    let head = format!("{HEARTBEATS}_bucket{{le=\"");
    let text =
        reqwest::get(format!("http://{}/metrics", leader.metrics())).await.unwrap().text().await.unwrap();
    let buckets = text.lines().filter_map(|line| {
        let (bound, count) = line.strip_prefix(&head)?.split_once("\"} ")?;
        let micros = bound.parse::<f64>().map_or(u64::MAX, |bound| (bound * 1e6) as u64);
        Some((micros, count.parse().ok()?))
    });
    buckets.collect()
}

/// Returns the number of heartbeats between two readings, and the bounds below which 50 % and 99 % of them
/// are.
fn between(before: &BTreeMap<u64, f64>, after: &BTreeMap<u64, f64>) -> (f64, [u64; 2]) {
    let counts: Vec<(u64, f64)> =
        after.iter().map(|(bound, count)| (*bound, count - before.get(bound).unwrap_or(&0.0))).collect();
    let all = counts.last().map_or(0.0, |(_, count)| *count);
    let within =
        |part: f64| counts.iter().find(|(_, count)| *count >= all * part).map_or(0, |(bound, _)| *bound);
    (all, [within(0.5), within(0.99)])
}

/// Runs a job on this node that stores one large artifact, and returns the artifact's path.
async fn large_file(cluster: &Cluster, on: usize) -> String {
    let script = format!("head -c {BYTES} /dev/urandom > large");
    let job = json!({ "script": script, "artifacts": ["large"], "labels": [cluster.nodes[on].name] });
    let answer = cluster.nodes[on].request(Method::POST, "/v1/runs").json(&job).send().await.unwrap();
    assert_eq!(answer.status(), StatusCode::CREATED);
    let run = answer.json::<Value>().await.unwrap()["id"].as_str().unwrap().to_owned();
    let ended = cluster.finished(on, &run).await;
    assert_eq!(ended["outcome"], "succeeded", "{ended}");
    format!("/v1/attempts/{run}.0/1/artifacts/large")
}

/// Reads the file repeatedly until it is stopped. Followers fetch it from the leader.
async fn read(request: reqwest::RequestBuilder, stop: Arc<AtomicBool>, bytes: Arc<AtomicU64>) {
    while !stop.load(Ordering::Relaxed) {
        let mut answer = request.try_clone().expect("no body").send().await.unwrap();
        assert_eq!(answer.status(), StatusCode::OK);
        while let Some(chunk) = answer.chunk().await.unwrap() {
            bytes.fetch_add(chunk.len() as u64, Ordering::Relaxed);
            if stop.load(Ordering::Relaxed) {
                return;
            }
        }
    }
}

/// Reads the file from these nodes for a while, and returns the number of bytes received.
async fn load(cluster: &Cluster, at: &[usize], file: &str) -> u64 {
    let stop = Arc::new(AtomicBool::new(false));
    let bytes = Arc::default();
    let mut readers = JoinSet::new();
    for number in at {
        for _ in 0..2 * READERS / at.len() {
            let request = cluster.nodes[*number].request(Method::GET, file);
            readers.spawn(read(request, Arc::clone(&stop), Arc::clone(&bytes)));
        }
    }
    tokio::time::sleep(LENGTH).await;
    stop.store(true, Ordering::Relaxed);
    while let Some(reader) = readers.join_next().await {
        reader.unwrap();
    }
    bytes.load(Ordering::Relaxed)
}

#[tokio::test(flavor = "multi_thread")]
async fn saturated_bulk_links_cause_no_election() {
    // A follower with a copy would use no link.
    let more = "storage = { replicas = 1 }".to_owned();
    let cluster = Cluster::start_with(&Plan { more, ..Plan::fake(3) }).await;
    let leader = cluster.leader().await;
    let file = large_file(&cluster, leader).await;
    let node = &cluster.nodes[leader];
    let term = node.metric("troupe_raft_term").await.unwrap();
    let (first, second) = cluster.others(leader);

    let mut seen = heartbeats(node).await;
    // The second phase causes as much work for the leader and its machine, but sends nothing over a link.
    for (what, at) in
        [("nothing", vec![]), ("at the leader", vec![leader]), ("over bulk", vec![first, second])]
    {
        let carried = load(&cluster, &at, &file).await;
        let now = heartbeats(node).await;
        let (count, [half, most]) = between(&seen, &now);
        seen = now;
        println!(
            "read {what}: {} MiB/s; {count} heartbeats in {} s, 50 % within {half} us, 99 % within {most} us",
            (carried / LENGTH.as_secs()) >> 20,
            LENGTH.as_secs(),
        );
        // Only heartbeats that are answered in time are counted, and a busy machine may have none.
        assert!(if at.is_empty() { count > 0.0 } else { carried > 0 });
    }
    assert_eq!(node.metric("troupe_raft_term").await, Some(term), "a node started an election");
    assert_eq!(cluster.leader().await, leader);
}

/// Keeps every processor busy for half a minute, and meanwhile writes and syncs large and small files.
const HEAVY_BUILD: &str = "for _ in $(seq $(nproc)); do (while :; do :; done) & done
    (while :; do dd if=/dev/zero of=large bs=1M count=256 conv=fsync 2>/dev/null; done) &
    (while :; do dd if=/dev/zero of=small bs=4k count=1 conv=fsync 2>/dev/null; done) &
    sleep 30";
const LIGHT_WORKFLOW: &str = "on: push\njobs: {build: {runs-on: linux, steps: [{run: 'true'}]}}\n";
const WEBHOOK_PAUSE: Duration = Duration::from_secs(5);
/// GitHub gives up on a webhook after this time.
const WEBHOOK_LIMIT: Duration = Duration::from_secs(10);
const LOOK_PAUSE: Duration = Duration::from_millis(500);

async fn succeeds(node: &Node, run: &str) {
    let has_ended =
        async || node.try_get(&format!("/v1/runs/{run}")).await.filter(|run| run["outcome"].is_string());
    let ended = Wait::long(format!("run {run} has ended")).every(LOOK_PAUSE).until(has_ended).await;
    assert_eq!(ended["outcome"], "succeeded", "{ended}");
}

/// Runs one heavy build after another on this node, and returns their number.
async fn build_until(end: Instant, node: &Node) -> usize {
    let mut builds = 0;
    while Instant::now() < end {
        succeeds(node, &node.submit(&json!({ "script": HEAVY_BUILD, "labels": [node.name] })).await).await;
        builds += 1;
    }
    builds
}

/// Sends each webhook once, to the peers in turn. Returns the deliveries, and how long each answer took.
async fn push_until(end: Instant, cluster: &Cluster, git: &GitServer) -> Vec<(String, Duration)> {
    let mut deliveries = Vec::new();
    for node in cluster.nodes.iter().cycle().take_while(|_| Instant::now() < end) {
        let commit =
            tokio::task::block_in_place(|| git.commit("file", &deliveries.len().to_string())).unwrap();
        let webhook = Webhook::push(&commit, &commit);
        let sent = Instant::now();
        let answer = tokio::time::timeout(WEBHOOK_LIMIT, webhook.accepted(node)).await;
        deliveries.push((answer.expect("a forge would have given up on the webhook"), sent.elapsed()));
        sleep(WEBHOOK_PAUSE).await;
    }
    deliveries
}

async fn stays_fit_until(end: Instant, node: &Node, term: f64) {
    let client = Client::of(node);
    while Instant::now() < end {
        assert_eq!(node.metric("troupe_raft_term").await, Some(term), "{} has seen an election", node.name);
        let ready = client.get("/readyz").await;
        assert!(matches!(ready, Some((StatusCode::OK, _))), "{} is not ready: {ready:?}", node.name);
        assert_eq!(node.metric("troupe_node_fit").await, Some(1.0), "{} is unfit", node.name);
        sleep(LOOK_PAUSE).await;
    }
}

/// `TROUPE_TEST_MINUTES` says how long the builds go on. The default is one minute.
#[tokio::test(flavor = "multi_thread")]
async fn heavy_builds_raise_no_false_alarm() {
    let minutes = std::env::var("TROUPE_TEST_MINUTES").map_or(1, |minutes| minutes.parse().unwrap());
    // The system's temporary directory may be in memory, where a sync costs nothing.
    let within = Some(env!("CARGO_TARGET_TMPDIR").into());
    let cluster = Cluster::start_with(&Plan { within, propose_timeout_ms: None, ..Plan::docker(3) }).await;
    let git = GitServer::start(LIGHT_WORKFLOW).unwrap();
    register(&cluster, &git).await;
    for node in &cluster.nodes {
        cluster.runs_job_on(&node.name).await;
        node.health_with("The cluster is well; 1 more voter may fail").await;
    }
    let term = until("all peers are in one term", async || {
        let terms = join_all(cluster.nodes.iter().map(|node| node.metric("troupe_raft_term"))).await;
        terms[0].filter(|_| terms.iter().all(|term| *term == terms[0]))
    })
    .await;

    let end = Instant::now() + Duration::from_secs(60 * minutes);
    let (builds, deliveries, _) = tokio::join!(
        join_all(cluster.nodes.iter().map(|node| build_until(end, node))),
        push_until(end, &cluster, &git),
        join_all(cluster.nodes.iter().map(|node| stays_fit_until(end, node, term))),
    );

    for (delivery, _) in &deliveries {
        succeeds(&cluster.nodes[0], &run_of(&cluster.nodes[0], delivery).await).await;
    }
    for node in &cluster.nodes {
        assert_eq!(node.metric("troupe_raft_term").await, Some(term), "{} has seen an election", node.name);
    }
    let slowest = deliveries.iter().map(|(_, took)| took).max().unwrap();
    println!(
        "{minutes} min: {builds:?} heavy builds, {} webhooks, the slowest in {slowest:.1?}",
        deliveries.len()
    );
}
