//! Panics of actors, and processes that die at each stage of an attempt. The faults are injected into a
//! special binary.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use chaos::cluster::{Cluster, Plan};

use chaos::faulty::{self, dies, inject};
use chaos::node::Node;
use chaos::until;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

/// The actors of every node, and those that run only on the leader.
const ACTORS: [&str; 14] = [
    "queue",
    "heart",
    "runners",
    "reaper",
    "sessions",
    "bulk",
    "leases",
    "dispatcher",
    "scheduler",
    "expansions",
    "outbox",
    "decider",
    "timer",
    "retention",
];
/// The exit code of a node that gave up restarting an actor.
const GAVE_UP: i32 = 6;

async fn submit(node: &Node, script: &str) -> String {
    let answer =
        node.request(Method::POST, "/v1/runs").json(&json!({ "script": script })).send().await.unwrap();
    assert_eq!(answer.status(), StatusCode::CREATED);
    answer.json::<Value>().await.unwrap()["id"].as_str().unwrap().to_owned()
}

/// Starts a cluster of nodes that support faults, without any fault yet.
async fn cluster(plan: Plan, tools: &Path) -> Cluster {
    Cluster::start_with(&Plan { binary: Some(faulty::binary(tools)), ..plan }).await
}

/// Returns the status and the details of `/readyz`.
async fn ready(node: &Node) -> (StatusCode, String) {
    let answer = node.request(Method::GET, "/readyz").send().await.unwrap();
    let status = answer.status();
    let body: Value = answer.json().await.unwrap();
    (status, body["detail"].as_str().unwrap_or_default().to_owned())
}

async fn restarts(node: &Node, actor: &str) -> Option<f64> {
    node.metric(&format!("troupe_actor_restarts_total{{actor=\"{actor}\"}}")).await
}

/// Counts the sockets on which a node's process listens. An actor that fails to clean up would leave one
/// more.
fn listeners(node: &Node) -> usize {
    let process = Path::new("/proc").join(node.process().unwrap().to_string());
    let table = fs::read_to_string(process.join("net/tcp")).unwrap();
    let listening = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let inodes: Vec<_> = listening
        .filter(|fields| fields.get(3) == Some(&"0A"))
        .map(|fields| format!("socket:[{}]", fields[9]))
        .collect();
    let files = fs::read_dir(process.join("fd")).unwrap();
    let links = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
    links.filter(|link| inodes.iter().any(|inode| link.as_os_str() == inode.as_str())).count()
}

/// Waits until the job of a run has output.
async fn writes(node: &Node, run: &str) {
    until(format!("{run} has output"), async || {
        let path = format!("/v1/attempts/{run}.0/1/log");
        let answer = node.request(Method::GET, &path).send().await.ok()?;
        let text = if answer.status() == StatusCode::OK { answer.text().await.ok()? } else { return None };
        (!text.is_empty()).then_some(())
    })
    .await;
}

/// Waits until exactly one container runs, and returns its id.
async fn only_container(cluster: &Cluster) -> String {
    until("one container runs", async || {
        let [container] = <[String; 1]>::try_from(cluster.docker().running(&cluster.ids())).ok()?;
        Some(container)
    })
    .await
}

/// Lists what attempts have left on a node: containers, networks in use, workspaces.
fn left(node: &Node) -> Vec<String> {
    let label = format!("label=troupe.node={}", node.id().unwrap());
    let docker = |args: &[&str]| {
        let output = Command::new("docker").args(args).output().unwrap();
        String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect::<Vec<_>>()
    };
    let mut left = docker(&["ps", "-aq", "--filter", &label]);
    for network in docker(&["network", "ls", "-q", "--filter", &label]) {
        let users =
            docker(&["network", "inspect", "--format", "{{range .Containers}}{{.Name}}{{end}}", &network]);
        left.extend(users.into_iter().filter(|name| !name.is_empty()));
    }
    for attempt in fs::read_dir(node.data().join("attempts")).into_iter().flatten() {
        let attempt = attempt.unwrap().path();
        let of_it = ["control", "workspace", "staging", "fence", "result"].map(|name| attempt.join(name));
        left.extend(of_it.iter().filter(|path| path.exists()).map(|path| path.display().to_string()));
    }
    left
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_of_any_actor_does_not_affect_jobs() {
    let tools = tempfile::tempdir().unwrap();
    // The two nodes have a session with each other, and the leader runs the job. With these short leases, the
    // test notices if a lease is no longer renewed after a panic.
    let more = "leases = { leader_ms = 5000, node_ms = 4000 }".to_owned();
    let cluster = cluster(Plan { more, ..Plan::docker(2) }, tools.path()).await;
    let leader = &cluster.nodes[cluster.leader().await];
    let label = &leader.name;
    let job = json!({ "script": "echo begun; until test -e /tmp/over; do sleep 0.1; done; echo done", "labels": [label] });
    let answer = leader.request(Method::POST, "/v1/runs").json(&job).send().await.unwrap();
    let run = answer.json::<Value>().await.unwrap()["id"].as_str().unwrap().to_owned();
    writes(leader, &run).await;
    let container = only_container(&cluster).await;
    let listens = listeners(leader);
    assert!(listens >= 3, "expected sockets for HTTP, cluster and metrics, found {listens}");
    for actor in ACTORS {
        let before = restarts(leader, actor).await.unwrap_or_default();
        inject(leader, &format!("panic:{actor}:1"));
        until(format!("{actor} was restarted"), async || {
            (restarts(leader, actor).await? > before).then_some(())
        })
        .await;
        // Jobs are still accepted, run and reported.
        let small = submit(leader, "true").await;
        let seen = cluster.finished(0, &small).await;
        assert_eq!(
            (&seen["outcome"], &seen["jobs"][0]["attempts"]),
            (&json!("succeeded"), &json!(1)),
            "{actor}"
        );
        until(format!("all actors run after a panic of {actor}, and nothing is left behind"), async || {
            let well =
                ready(leader).await.0 == StatusCode::OK && leader.metric("troupe_actors_down").await? < 0.5;
            (well && listeners(leader) == listens).then_some(())
        })
        .await;
        assert!(cluster.docker().running(&cluster.ids()).contains(&container), "{actor}");
    }
    let ended = Command::new("docker").args(["exec", &container, "touch", "/tmp/over"]).status().unwrap();
    assert!(ended.success());
    let seen = cluster.finished(0, &run).await;
    assert_eq!((&seen["outcome"], &seen["jobs"][0]["attempts"]), (&json!("succeeded"), &json!(1)), "{seen}");
    let log = leader.bytes(&format!("/v1/attempts/{run}.0/1/log")).await;
    assert_eq!(String::from_utf8(log).unwrap(), "begun\ndone\n");
    let lost = leader.metric("troupe_nodes_lost_total").await;
    assert_eq!(lost, Some(0.0), "a node was considered lost");
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_panics_are_reported_by_readyz_and_then_end_the_process() {
    let tools = tempfile::tempdir().unwrap();
    // One actor each under the root, the runner supervisor and the queue. A fourth one stops panicking before
    // the limit.
    let stories = ["sessions", "heart", "scheduler"].map(|actor| storm(actor, tools.path()));
    let over = calm(tools.path());
    let [sessions, heart, scheduler] = stories;
    tokio::join!(over, sessions, heart, scheduler);
}

/// Starts a single node on which one actor always panics. The node must exit.
async fn storm(actor: &str, tools: &Path) {
    let mut cluster = cluster(Plan::fake(1), tools).await;
    let node = &mut cluster.nodes[0];
    assert_eq!(ready(node).await.0, StatusCode::OK);
    inject(node, &format!("panic:{actor}"));
    let last = format!("the task of {actor} panicked: the test wants it: panic:{actor}");
    until(format!("/readyz reports {actor}"), async || {
        let (status, words) = ready(node).await;
        (status == StatusCode::SERVICE_UNAVAILABLE && words.contains(actor) && words.contains(&last))
            .then_some(())
    })
    .await;
    // Half of the allowed restarts.
    until(format!("{actor} was restarted five times"), async || {
        (restarts(node, actor).await? >= 5.0 && ready(node).await.0 == StatusCode::SERVICE_UNAVAILABLE)
            .then_some(())
    })
    .await;
    assert_eq!(node.ended().await, GAVE_UP);
    let words = node.log_tail();
    let reason = format!("{actor} was restarted 10 times within 60s and failed again; last failure: {last}");
    assert!(words.lines().last().is_some_and(|line| line.contains(&reason)), "{words}");
}

/// Starts a single node on which one actor panics several times and then stops. The node must be ready again
/// after the time window.
async fn calm(tools: &Path) {
    let cluster = cluster(Plan::fake(1), tools).await;
    let node = &cluster.nodes[0];
    inject(node, "panic:retention:6");
    until("retention was restarted six times", async || {
        (restarts(node, "retention").await? >= 6.0).then_some(())
    })
    .await;
    let (status, words) = ready(node).await;
    assert!(
        status == StatusCode::SERVICE_UNAVAILABLE && words.contains("retention was restarted 6 times"),
        "{words}"
    );
    until("the node is ready again", async || (ready(node).await.0 == StatusCode::OK).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_of_a_runner_fails_only_its_attempt_and_leaves_nothing_behind() {
    let tools = tempfile::tempdir().unwrap();
    let cluster = cluster(Plan::docker(1), tools.path()).await;
    let node = &cluster.nodes[0];
    for stage in ["life", "prepared", "pulled", "accepted", "created", "started", "exited"] {
        inject(node, &format!("panic:{stage}:1"));
        let run = submit(node, "echo begun").await;
        let seen = cluster.finished(0, &run).await;
        assert_eq!(seen["outcome"], "failed", "{stage}: {seen}");
        let attempts = node.get(&format!("/v1/jobs/{run}.0/attempts")).await;
        let reason = attempts["items"][0]["reason"].as_str().unwrap();
        assert_eq!(reason, format!("the runner panicked: the test wants it: panic:{stage}:1"));
        free(node, stage).await;
    }
    // At these stages the result is already stored, so even the attempt is not affected.
    for stage in ["kept", "reported", "cleaned"] {
        inject(node, &format!("panic:{stage}:1"));
        let run = submit(node, "echo begun").await;
        assert_eq!(cluster.finished(0, &run).await["outcome"], "succeeded", "{stage}");
        free(node, stage).await;
    }
}

/// Waits until nothing is left of any attempt on the node.
async fn free(node: &Node, stage: &str) {
    until(format!("nothing is left after a panic at {stage}: {:?}", left(node)), async || {
        let idle = node.metric("troupe_runner_slots{state=\"idle\"}").await?;
        (left(node).is_empty() && (idle - 2.0).abs() < 0.1).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_killed_at_any_stage_of_an_attempt_continues_it_after_a_restart() {
    let tools = tempfile::tempdir().unwrap();
    let mut cluster = cluster(Plan::docker(1), tools.path()).await;
    for stage in
        ["prepared", "pulled", "accepted", "created", "started", "exited", "kept", "reported", "cleaned"]
    {
        let events = Events::start();
        inject(&cluster.nodes[0], &format!("abort:{stage}"));
        let run = submit(&cluster.nodes[0], "echo begun; sleep 1; echo done").await;
        dies(&mut cluster.nodes[0]).await;
        cluster.nodes[0].start();
        let seen = cluster.finished(0, &run).await;
        assert_eq!(
            (&seen["outcome"], &seen["jobs"][0]["attempts"]),
            (&json!("succeeded"), &json!(1)),
            "{stage}: {seen}"
        );
        let node = &cluster.nodes[0];
        let log = node.bytes(&format!("/v1/attempts/{run}.0/1/log")).await;
        assert_eq!(String::from_utf8(log).unwrap(), "begun\ndone\n", "{stage}");
        free(node, stage).await;
        assert_eq!(
            events.starts(&node.id().unwrap()).await,
            1,
            "its container must start exactly once ({stage})"
        );
    }
}

/// Records Docker's events about containers.
struct Events {
    process: std::process::Child,
    seen: tempfile::NamedTempFile,
}

impl Events {
    fn start() -> Self {
        let seen = tempfile::NamedTempFile::new().unwrap();
        // Include events from now on, even if the client connects after the node has created a container.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let process = Command::new("docker")
            .args(["events", "--filter", "type=container"])
            .args(["--since", &format!("{}.{:09}", now.as_secs(), now.subsec_nanos())])
            .args(["--format", r#"{{.Action}} {{index .Actor.Attributes "troupe.node"}} end"#])
            .stdout(seen.reopen().unwrap())
            .spawn()
            .unwrap();
        Self { process, seen }
    }

    /// Waits until all containers of a node are removed, and returns how many were started.
    async fn starts(&self, node: &str) -> usize {
        let of = |action: &str| {
            let text = fs::read_to_string(self.seen.path()).unwrap();
            text.lines().filter(|line| **line == format!("{action} {node} end")).count()
        };
        until("Docker has reported the removal of each container", async || {
            (of("create") > 0 && of("destroy") == of("create")).then_some(())
        })
        .await;
        of("start")
    }
}

impl Drop for Events {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_loop_of_a_peer_and_a_worker_is_restarted_after_a_panic() {
    let tools = tempfile::tempdir().unwrap();
    let cluster = cluster(Plan { workers: 1, ..Plan::fake(1) }, tools.path()).await;
    let peer = &cluster.nodes[0];
    let worker = &cluster.nodes[1];

    let loops = [(peer, &["backups", "health", "hub", "certificate"][..]), (worker, &["uplink", "renewal"])];
    for (node, names) in loops {
        inject(node, "panic:tasks");
        for name in names {
            until(format!("{name} was restarted"), async || {
                (restarts(node, name).await? > 0.0).then_some(())
            })
            .await;
        }
        inject(node, "");
    }

    cluster.runs_job_on(&worker.name).await;
    peer.health_with("The cluster is well").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_shows_its_tree_and_feeds_the_watchdog() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("notify");
    let systemd = tokio::net::UnixDatagram::bind(&socket).unwrap();

    let environment = vec![("NOTIFY_SOCKET", socket.into()), ("WATCHDOG_USEC", "4000000".into())];
    let cluster = Cluster::start_with(&Plan { environment, ..Plan::fake(1) }).await;
    let node = &cluster.nodes[0];

    let mut message = [0; 64];
    let length =
        until("the node has sent a sign of life", async || systemd.try_recv(&mut message).ok()).await;
    assert_eq!(&message[..length], b"WATCHDOG=1\n");

    let progress = "troupe_actor_progress_timestamp_seconds{actor=\"scheduler\"}";
    until("the scheduler has made progress", async || (node.metric(progress).await? > 0.0).then_some(()))
        .await;
    assert!(node.metric("troupe_actor_mailbox_messages{actor=\"scheduler\"}").await.is_some());

    let tree = node.cli(&["node", "actors"]).expect_success();
    let below_queue = tree.lines().skip_while(|line| !line.starts_with("queue ")).skip(1);
    let mut children = below_queue.take_while(|line| line.starts_with("  "));
    assert!(children.any(|line| line.starts_with("  scheduler ")), "{tree}");
    assert!(tree.lines().any(|line| line.starts_with("health ")), "{tree}");
}
