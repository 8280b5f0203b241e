//! Scrapes three nodes with a real Prometheus and checks their metrics with its linter.

use std::io::Write as _;
use std::process::{Command, Stdio};

use chaos::cluster::Cluster;
use chaos::prometheus::Prometheus;
use chaos::push::{Webhook, register, run_of};
use fixtures::GitServer;

const WORKFLOW: &str = "on: push
jobs:
  build:
    runs-on: linux
    steps:
      - run: 'true'
";

/// Metrics that must exist, but whose values are not checked.
const FAMILIES: [&str; 17] = [
    "process_resident_memory_bytes",
    "troupe_http_connections_refused_total",
    "troupe_http_request_duration_seconds_count",
    "troupe_http_requests_total",
    "troupe_nodes_lost_total",
    "troupe_peers_up",
    "troupe_queue_jobs",
    "troupe_raft_append_seconds_count",
    "troupe_raft_applied_index",
    "troupe_raft_lag_entries",
    "troupe_raft_last_log_index",
    "troupe_self_fenced_total",
    "troupe_storage_bad_copies_total",
    "troupe_storage_blobs",
    "troupe_storage_bytes",
    "troupe_storage_copied_bytes_total",
    "troupe_storage_finished_without_copies_total",
];

#[tokio::test(flavor = "multi_thread")]
async fn prometheus_scrapes_every_node() {
    let cluster = Cluster::start(3).await;
    let prometheus = Prometheus::start(&cluster);
    prometheus.shows("sum(up{job='troupe'})", 3.0).await;
    prometheus.shows("sum(troupe_raft_leader)", 1.0).await;
    prometheus.shows("sum(troupe_runner_slots{state='idle'})", 6.0).await;
    let terms = prometheus.values("troupe_raft_term", 3).await;
    assert!(terms.iter().all(|term| *term >= 1.0), "{terms:?}");
    // After a push and its run, every metric has a value on some node.
    let git = GitServer::start(WORKFLOW).unwrap();
    register(&cluster, &git).await;
    let delivery = Webhook::push(&git.head().unwrap(), "d-1").accepted(&cluster.nodes[0]).await;
    let run = run_of(&cluster.nodes[0], &delivery).await;
    assert_eq!(cluster.finished(0, &run).await["outcome"], "succeeded");
    prometheus.shows("sum(troupe_attempts_total{outcome='succeeded'})", 1.0).await;
    prometheus.shows("sum(troupe_placements_total)", 1.0).await;
    prometheus.shows("sum(troupe_webhooks_total{forge='github',outcome='accepted'})", 1.0).await;
    for histogram in ["troupe_job_queued", "troupe_job_placed", "troupe_job_run"] {
        prometheus.shows(&format!("sum({histogram}_seconds_count)"), 1.0).await;
    }
    let links = prometheus.values("troupe_links_total{outcome='accepted'}", 3).await;
    assert!(links.iter().all(|links| *links >= 1.0), "{links:?}");
    for family in FAMILIES {
        prometheus.values(&format!("count({family})"), 1).await;
    }
    for node in &cluster.nodes {
        let text =
            reqwest::get(format!("http://{}/metrics", node.metrics())).await.unwrap().text().await.unwrap();
        lint(&text);
    }
}

/// Checks metrics with Prometheus' own linter, which must print nothing.
fn lint(metrics: &str) {
    let mut lint = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    lint.stdin.take().unwrap().write_all(metrics.as_bytes()).unwrap();
    let output = lint.wait_with_output().unwrap();
    let words = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && words.is_empty(), "{words}\n{metrics}");
}
