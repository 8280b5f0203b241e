//! `troupe-bench`: its figures are consistent, and it leaves nothing behind. Speed itself is not tested.

use std::process::Output;

use serde_json::{Value, json};
use testbed::cluster::{Cluster, Plan};
use testbed::node::Node;

/// A cluster of one node, a token for the bench, and a directory for measuring the disk.
struct Bench {
    cluster: Cluster,
    token: String,
    dir: tempfile::TempDir,
}

/// How the program has ended.
struct Done {
    code: i32,
    stdout: Vec<u8>,
    stderr: String,
}

impl Done {
    fn json(&self) -> Value {
        serde_json::from_slice(&self.stdout).unwrap()
    }
}

impl Bench {
    /// `settings` are further lines of the node's configuration.
    async fn start(settings: &str) -> Self {
        let plan = Plan {
            node: ", cpu_millis = 4000, memory_mib = 4096".to_owned(),
            propose_timeout_ms: None,
            more: settings.to_owned(),
            ..Plan::fake(1)
        };
        let cluster = Cluster::start_with(&plan).await;
        let token = cluster.nodes[0].new_token("submit").await;
        Self { cluster, token, dir: tempfile::tempdir().unwrap() }
    }

    fn node(&self) -> &Node {
        &self.cluster.nodes[0]
    }

    async fn run(&self, args: &[&str]) -> Done {
        let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_troupe-bench"));
        command.args(args).env("TROUPE_ADDR", self.node().url()).env("TROUPE_TOKEN", &self.token);

        let Output { status, stdout, stderr } = command.output().await.unwrap();
        Done { code: status.code().unwrap(), stdout, stderr: String::from_utf8(stderr).unwrap() }
    }

    /// Returns the options for the cluster port, with a certificate of the bench's own.
    fn links(&self) -> Vec<String> {
        let home = self.cluster.dir.path();
        let name = "bench".parse().unwrap();
        let files = transport::ca::issue(&home.join("ca"), &home.join("bench"), &name, 1).unwrap();
        vec![
            format!("--nodes={}:7071", self.node().address),
            format!("--ca={}", files.ca.display()),
            format!("--cert={}", files.cert.display()),
            format!("--key={}", files.key.display()),
        ]
    }

    async fn submit(&self, args: &[&str]) -> Done {
        let disk = ["--disk", self.dir.path().to_str().unwrap()];
        self.run(&[&["--json", "submit"], &disk[..], args].concat()).await
    }

    async fn submit_over_http(&self, args: &[&str]) -> Done {
        self.submit(&[&["--http"], args].concat()).await
    }

    /// Number of runs that have not ended.
    async fn open(&self) -> usize {
        self.node().get("/v1/runs?outcome=open").await["items"].as_array().unwrap().len()
    }

    /// Number of cancelled runs among the newest 500.
    async fn cancelled(&self) -> usize {
        self.node().get("/v1/runs?outcome=cancelled&limit=500").await["items"].as_array().unwrap().len()
    }
}

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or_else(|| panic!("{value} is not a number"))
}

#[tokio::test(flavor = "multi_thread")]
async fn figures_of_submits_add_up_and_nothing_stays_queued() {
    let bench = Bench::start("").await;
    let scraped = format!("http://{}/metrics", bench.node().metrics());
    // The time limit does not matter here: a stage ends when it has made its submits.
    let args = ["--clients", "1,4", "--seconds", "300", "--max", "40", "--metrics", &scraped];
    let done = bench.submit_over_http(&args).await;
    assert_eq!(done.code, 0, "{}", done.stderr);
    let report = done.json();
    let stages = report["stages"].as_array().unwrap();
    assert_eq!(stages.iter().map(|stage| &stage["clients"]).collect::<Vec<_>>(), [1, 4]);
    for stage in stages {
        assert_eq!(
            (&stage["submits"], &stage["accepted"], &stage["errors"]),
            (&json!(40), &json!(40), &json!({}))
        );
        let latency = &stage["latency"];
        let disk = &stage["fdatasync"];
        assert_eq!(latency["count"], 40);
        let order = ["p50_ms", "p95_ms", "p99_ms", "max_ms"].map(|name| number(&latency[name]));
        assert!(order.is_sorted() && order[0] > 0.0, "{latency}");
        let rate = number(&stage["submits_per_second"]);
        assert!((rate * number(&stage["seconds"]) - 40.0).abs() < 1e-6, "{stage}");
        let ratio = number(&stage["submits_per_fdatasync"]) * number(&disk["per_second"]);
        assert!((ratio - rate).abs() < 1e-6 * rate, "{stage}");
        let ratio = number(&stage["latency_over_fdatasync"]) * number(&disk["latency"]["p50_ms"]);
        assert!((ratio - order[0]).abs() < 1e-6 * order[0], "{stage}");
        assert_eq!((&stage["withdrawn"]["cancelled"], &stage["withdrawn"]["left"]), (&json!(40), &json!(0)));
        assert_eq!(stage["nodes"][0]["metrics"], scraped);
        assert_ne!(stage["nodes"][0]["changes"], json!([]));
    }
    assert_eq!((bench.open().await, bench.cancelled().await), (0, 80));
    // The file for measuring the disk is gone, too.
    assert_eq!(bench.dir.path().read_dir().unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_share_connections_over_http2() {
    let bench = Bench::start("").await;
    let done =
        bench.submit_over_http(&["--http2", "--clients", "20", "--seconds", "300", "--max", "40"]).await;
    assert_eq!(done.code, 0, "{}", done.stderr);
    assert_eq!(done.json()["through"], "http2");
    assert_eq!((bench.open().await, bench.cancelled().await), (0, 40));
}

#[tokio::test(flavor = "multi_thread")]
async fn submits_over_links_are_runs_like_others_and_nothing_stays_queued() {
    let bench = Bench::start("").await;
    let links = bench.links();
    let mut args: Vec<&str> = links.iter().map(String::as_str).collect();
    args.extend(["--clients", "1,8", "--seconds", "300", "--max", "40"]);
    let done = bench.submit(&args).await;
    assert_eq!(done.code, 0, "{}", done.stderr);
    let report = done.json();
    assert_eq!(report["through"], "links");
    for stage in report["stages"].as_array().unwrap() {
        assert_eq!((&stage["accepted"], &stage["errors"]), (&json!(40), &json!({})));
        assert_eq!(stage["latency"]["count"], 40);
        assert_eq!((&stage["withdrawn"]["cancelled"], &stage["withdrawn"]["left"]), (&json!(40), &json!(0)));
    }
    assert_eq!((bench.open().await, bench.cancelled().await), (0, 80));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_is_counted_and_what_was_accepted_is_withdrawn() {
    let bench = Bench::start("queue.max_open_jobs = 5\n").await;
    let done = bench.submit_over_http(&["--clients", "4", "--seconds", "3", "--max", "9"]).await;
    assert_eq!(done.code, 1, "{}", done.stderr);
    let stage = &done.json()["stages"][0];
    let refused = stage["errors"]["429 queue_full"].as_u64().unwrap();
    assert_eq!(stage["accepted"], 5);
    assert_eq!(stage["submits"].as_u64().unwrap(), 5 + refused);
    assert_eq!(stage["latency"]["count"], 5, "what was refused has no latency");
    assert_eq!((bench.open().await, bench.cancelled().await), (0, 5));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_options_are_refused() {
    let bench = Bench::start("").await;
    for (args, code) in [
        (vec!["submit", "--http", "--clients", "4097"], 2),
        (vec!["submit", "--http", "--seconds", "0"], 2),
        (vec!["submit", "--http", "--disk", "/nowhere/at/all"], 2),
        // Neither --http nor --nodes, both of them, and --nodes without its other options.
        (vec!["submit"], 2),
        (vec!["submit", "--http", "--nodes", "x:1", "--ca", "x", "--cert", "x", "--key", "x"], 2),
        (vec!["submit", "--nodes", "x:1"], 2),
        (vec!["submit", "--nodes", "x:1", "--ca", "/no", "--cert", "/no", "--key", "/no"], 6),
        (vec!["jobs"], 2),
        (vec!["jobs", "--image", "x", "--at-once", "65"], 2),
        (vec!["jobs", "--image", "x", "--docker", "/nowhere/docker"], 1),
    ] {
        let done = bench.run(&args).await;
        assert_eq!(done.code, code, "{args:?}: {}", done.stderr);
    }
    assert_eq!(bench.open().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_command_to_stop_the_leader_is_reported_and_nothing_stays_queued() {
    let bench = Bench::start("").await;
    let links = bench.links();
    let disk = bench.dir.path().to_str().unwrap();
    let mut args = vec!["failover", "--disk", disk, "--end"];
    args.push("test \"$TROUPE_LEADER\" = node-1 && exit 7");
    args.extend(links.iter().map(String::as_str));
    let done = bench.run(&args).await;
    assert_eq!(done.code, 1, "{}", done.stderr);
    assert!(done.stderr.contains("ended with exit status: 7"), "{}", done.stderr);
    assert_eq!(bench.open().await, 0);
    assert!(bench.cancelled().await > 0);
}

/// A fake docker command: the second call fails, and every call checks its arguments.
const DOCKER: &str = "#!/bin/sh\ncd \"$(dirname \"$0\")\" || exit 9\n[ \"$*\" = 'run --rm some/image true' ] || exit 8\n\
    mkdir first 2>/dev/null && exit 0\nmkdir second 2>/dev/null || exit 0\necho 'no more room' >&2\nexit 7\n";

#[tokio::test(flavor = "multi_thread")]
async fn failures_of_docker_are_counted_and_reported() {
    use std::os::unix::fs::PermissionsExt as _;

    let bench = Bench::start("").await;
    let docker = bench.dir.path().join("docker");
    std::fs::write(&docker, DOCKER).unwrap();
    std::fs::set_permissions(&docker, std::fs::Permissions::from_mode(0o755)).unwrap();
    let docker = docker.to_str().unwrap();
    let args = ["--json", "jobs", "--image", "some/image", "--docker", docker, "--cpu-millis", "100"];
    let done = bench.run(&[&args[..], &["--at-once", "2", "--jobs", "5", "--rounds", "2"]].concat()).await;
    assert_eq!(done.code, 1, "{}", done.stderr);
    let report = done.json();
    assert_eq!(report["room"], 2);
    let stage = &report["stages"][0];
    let docker = &stage["docker"];
    let troupe = &stage["troupe"];
    assert_eq!((&docker["succeeded"], &docker["failed"]), (&json!(4), &json!(1)));
    assert!(docker["reasons"][0].as_str().unwrap().ends_with("7: no more room"), "{docker}");
    assert_eq!((&troupe["succeeded"], &troupe["failed"]), (&json!(5), &json!(0)), "{troupe}");
    assert_eq!((&docker["latency"]["count"], &troupe["latency"]["count"]), (&json!(4), &json!(5)));
    let ratio = number(&stage["p50_ratio"]) * number(&docker["latency"]["p50_ms"]);
    assert!((ratio - number(&troupe["latency"]["p50_ms"])).abs() < 1e-6 * ratio, "{stage}");
    for phase in stage["phases"].as_array().unwrap() {
        assert_eq!(phase["latency"]["count"], 5, "{phase}");
    }
    assert_eq!(bench.open().await, 0);
}
