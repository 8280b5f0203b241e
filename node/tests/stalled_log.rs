//! A node whose stderr is a full pipe works, says so, counts what it drops, and can end.

use std::fs::{self, File};
use std::io::{ErrorKind, Read as _, Write as _};

use fixtures::wait::until;
use rustix::fs::{CWD, Mode, OFlags};
use rustix::process::Signal;
use serde_json::{Value, json};
use testbed::addresses::Network;
use testbed::cluster::{Cluster, Plan};

use crate::project_support::assert_has;
use crate::support::TROUPE;

const DROPPED: &str = "troupe_log_dropped_lines_total";
const FINDING: &str = "one cannot write its log";

struct StalledNode {
    cluster: Cluster,
    pipe: File,
    log: Vec<u8>,
}

impl StalledNode {
    /// The pipe is full before the process starts.
    async fn start(variables: &[(&'static str, &str)]) -> Self {
        let plan = Plan { slots: 1, ..Plan::single("one", TROUPE) };
        let mut cluster =
            Cluster::create_stopped(&plan, tempfile::tempdir().unwrap(), Network::unique()).await;
        let node = &mut cluster.nodes[0];
        node.environment.extend(variables.iter().map(|(name, value)| (*name, value.into())));

        let path = node.log_file();
        rustix::fs::mkfifoat(CWD, &path, Mode::RUSR | Mode::WUSR).unwrap();
        let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let mut pipe = File::from(rustix::fs::open(&path, flags, Mode::empty()).unwrap());
        let filled = pipe.write_all(&vec![b'\n'; 2 << 20]);
        assert_eq!(filled.unwrap_err().kind(), ErrorKind::WouldBlock);

        node.start();
        // A failing test prints the file, and would wait for the pipe's end.
        fs::remove_file(path).unwrap();
        Self { cluster, pipe, log: Vec::new() }
    }

    async fn run_job(&mut self) {
        let token = until("the node has made its token", async || self.cluster.first_token()).await;
        self.cluster.set_token(&token);

        let run = self.cluster.nodes[0].submit(&json!({ "script": "true" })).await;
        assert_eq!(self.cluster.finished(0, &run).await["outcome"], "succeeded");
    }

    /// Lets the reader go on until a whole line has these words, and returns all that it has read.
    async fn read_until(&mut self, words: &str) -> String {
        until(format!("the node logs {words:?}"), async || {
            assert_eq!(self.pipe.read_to_end(&mut self.log).unwrap_err().kind(), ErrorKind::WouldBlock);
            let log = String::from_utf8_lossy(&self.log);
            log.split_once(words)?.1.contains('\n').then(|| log.trim().to_owned())
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn flood_is_dropped_counted_and_reported_while_jobs_run() {
    let variables =
        [("TROUPE_LOG__ACCESS", "true"), ("TROUPE_LOG__FORMAT", "json"), ("TROUPE_LOG__LEVEL", "error")];
    let mut stalled = StalledNode::start(&variables).await;
    stalled.run_job().await;

    let node = &stalled.cluster.nodes[0];
    let client = reqwest::Client::new();
    let url = format!("{}/v1/{}", node.url(), "x".repeat(1000));
    until("lines are dropped", async || {
        for _ in 0..500 {
            client.get(&url).send().await.unwrap().bytes().await.unwrap();
        }
        node.metric(DROPPED).await.filter(|dropped| *dropped > 0.0)
    })
    .await;
    assert_has(&node.health_with("stderr has taken no line for").await.out, &[FINDING]);
    stalled.run_job().await;

    stalled.read_until("dropped log lines").await;
    let node = &stalled.cluster.nodes[0];
    until("health no longer names the log", async || {
        let health = node.cli(&["health"]).out;
        (health.starts_with("The cluster is") && !health.contains(FINDING)).then_some(())
    })
    .await;

    let dropped = node.metric(DROPPED).await.unwrap();
    client.get(format!("{}/v1/last-request", node.url())).send().await.unwrap();
    let log = stalled.read_until("last-request").await;
    let lines = log.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let reported: f64 = lines.filter_map(|line| line["fields"]["lines"].as_f64()).sum();
    assert_eq!(reported.to_string(), dropped.to_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn panicking_actor_is_restarted_and_its_message_waits_for_the_reader() {
    let mut stalled = StalledNode::start(&[("TROUPE_TEST_FAULT", "panic:scheduler:1")]).await;
    stalled.run_job().await;

    assert_has(&stalled.read_until("panicked at").await, &["thread '"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn node_stops_without_a_reader() {
    let mut stalled = StalledNode::start(&[]).await;
    stalled.run_job().await;

    stalled.cluster.nodes[0].signal(Signal::TERM);
    assert_eq!(stalled.cluster.nodes[0].ended().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_start_ends_without_a_reader() {
    let mut stalled = StalledNode::start(&[("TROUPE_NODE__SLOTS", "many")]).await;

    assert_eq!(stalled.cluster.nodes[0].ended().await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn error_of_a_failed_start_follows_the_log() {
    let mut cluster = Cluster::create_stopped(
        &Plan::single("one", TROUPE),
        tempfile::tempdir().unwrap(),
        Network::unique(),
    )
    .await;
    let node = &mut cluster.nodes[0];
    let _busy = std::net::TcpListener::bind(node.metrics()).unwrap();
    node.start();

    assert_ne!(node.ended().await, 0);
    let log = node.log();
    let (before, error) = log.split_once("\ntroupe: ").unwrap();
    assert!(before.contains("INFO") && error.contains("metrics.listen") && !error.contains("INFO"), "{log}");
}
