//! Makes clusters unwell. Each time, `troupe health` must name the cause and a real Prometheus must raise its
//! alert, and the node at fault must do no harm.

use std::fs;
use std::process::Command;

use chaos::cluster::{Cluster, Plan};
use chaos::node::Node;
use chaos::prometheus::Prometheus;
use chaos::push::register;
use chaos::{faulty, now_millis, until};
use fixtures::GitServer;
use reqwest::{Method, StatusCode};
use rustix::process::Signal;
use serde_json::{Value, json};

async fn start(plan: Plan) -> (Cluster, Prometheus) {
    let cluster = Cluster::start_with(&plan).await;
    let prometheus = Prometheus::start(&cluster);
    // A setting that is changed before that has no value for the cluster to keep.
    until("the voters agree", async || {
        cluster.nodes.iter().any(|node| node.log_tail().contains("agreed on their settings")).then_some(())
    })
    .await;
    is_well(&cluster.nodes[0]).await;
    (cluster, prometheus)
}

async fn is_well(node: &Node) {
    until(format!("{} finds the cluster well", node.name), async || {
        let said = node.cli(&["health"]);
        (said.code == 0 && said.out.starts_with("The cluster is well; 1 more voter may fail.")).then_some(())
    })
    .await;
}

async fn health_names(node: &Node, words: &str) {
    until(format!("`troupe health` at {} says {words:?}", node.name), async || {
        let said = node.cli(&["health"]);
        (said.code == 1 && said.out.contains(words)).then_some(())
    })
    .await;
}

async fn restart_with(cluster: &mut Cluster, number: usize, settings: &[(&'static str, &str)]) {
    cluster.nodes[number].stop();
    cluster.nodes[number].environment = settings.iter().map(|(name, value)| (*name, value.into())).collect();
    cluster.start_node(number);
    cluster.settled().await;
}

/// Checks that an unfit node says why, and that a job which prefers it runs elsewhere at the first try.
async fn takes_no_work(cluster: &Cluster, number: usize, why: &str) {
    let node = &cluster.nodes[number];
    let other = cluster.others(number).0;
    health_names(&cluster.nodes[other], &format!("{} takes no work: {why}", node.name)).await;
    // If it has led, it hands over first, and gives another reason until it knows the new leader.
    until("/readyz says why", async || {
        let ready = node.request(Method::GET, "/readyz").send().await.unwrap();
        assert_eq!(ready.status(), StatusCode::SERVICE_UNAVAILABLE);
        let is_marked = ready.headers().contains_key("troupe-no-work");
        (is_marked && ready.text().await.unwrap().contains(why)).then_some(())
    })
    .await;
    let nodes = cluster.nodes[other].cli(&["nodes"]);
    assert!(nodes.out.contains(" unfit ") && nodes.err.contains(why), "{nodes:?}");
    let only_there = json!({ "script": "true", "labels": [node.name] });
    until("the leader knows that it offers no slots", async || {
        let plan = cluster.nodes[other].request(Method::POST, "/v1/queue/plan").json(&only_there);
        plan.send().await.ok()?.text().await.ok()?.contains("does not offer its slots").then_some(())
    })
    .await;
    let job = json!({ "script": "true", "prefer": [format!("name == {}", node.name)] });
    let run = cluster.finished(other, &cluster.nodes[other].submit(&job).await).await;
    assert_eq!((&run["outcome"], &run["jobs"][0]["attempts"]), (&json!("succeeded"), &json!(1)), "{run}");
    assert_ne!(run["jobs"][0]["node"].as_str(), node.id().as_deref());
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_whose_followers_are_dead_claims_nothing() {
    let (mut cluster, prometheus) = start(Plan::fake(3)).await;
    let leader = cluster.leader().await;
    let (one, other) = cluster.others(leader);
    cluster.nodes[one].kill();
    health_names(&cluster.nodes[leader], "no more voters may fail").await;
    cluster.nodes[other].kill();
    let node = &cluster.nodes[leader];
    health_names(node, "there is no leader: this node reaches 1 of 3 voters").await;
    assert_eq!(node.metric("troupe_raft_leader").await, Some(0.0));
    let status = node.cli(&["status"]);
    assert_eq!((status.code, status.out.matches(" unreachable ").count()), (5, 2), "{}", status.out);
    assert!(!node.cli(&["cluster", "members"]).expect_success().contains("leader"));
    prometheus.raises("TroupeNoLeader").await;
    prometheus.raises("TroupeQuorumLost").await;
    cluster.start_all();
    is_well(&cluster.nodes[leader]).await;
    prometheus.clears("TroupeNoLeader").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_a_leader_soon_answers_only_about_its_health() {
    let mut cluster = Cluster::start_with(&Plan::fake(3)).await;
    restart_with(&mut cluster, 0, &[("TROUPE_HTTP__LEADERLESS_READS_SECONDS", "3")]).await;
    assert_eq!(cluster.nodes[0].cli(&["repo", "list"]).code, 0);
    let mut stream = cluster.nodes[0].request(Method::GET, "/v1/events").send().await.unwrap();
    (1..3).for_each(|other| cluster.nodes[other].kill());
    while stream.chunk().await.is_ok_and(|chunk| chunk.is_some()) {}
    let node = &cluster.nodes[0];
    let refused = node.request(Method::GET, "/v1/runs").send().await.unwrap();
    assert_eq!(refused.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert!(refused.text().await.unwrap().contains("http.leaderless_reads_seconds"));
    health_names(node, "there is no leader").await;
    assert!(node.cli(&["status"]).out.contains(" unreachable "));
    cluster.start_all();
    is_well(&cluster.nodes[0]).await;
    assert_eq!(cluster.nodes[0].cli(&["repo", "list"]).code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_of_a_leader_without_a_majority_names_no_leader() {
    let mut cluster = Cluster::start_with(&Plan::fake(5)).await;
    let leader = cluster.leader().await;
    (2..5).for_each(|step| cluster.nodes[(leader + step) % 5].kill());
    let follower = &cluster.nodes[(leader + 1) % 5];
    health_names(follower, "there is no leader: this node reaches 2 of 5 voters").await;
    assert_eq!(follower.cli(&["status"]).code, 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_cannot_reach_each_other_have_no_leader() {
    let (cluster, prometheus) = start(Plan { wires: true, ..Plan::fake(3) }).await;
    cluster.cut(&[(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)]);
    for node in &cluster.nodes {
        health_names(node, "there is no leader: this node reaches 1 of 3 voters").await;
    }
    prometheus.raises("TroupeNoLeader").await;
    cluster.heal();
    is_well(&cluster.nodes[0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_a_full_disk_takes_no_work() {
    let raft = ", min_free_mib = 48, log_segment_mib = 1".to_owned();
    let (cluster, prometheus) = start(Plan { raft, small_disks: Some(160), ..Plan::fake(3) }.patient()).await;
    cluster.disks[2].leave(24);
    takes_no_work(&cluster, 2, "its disk has less free space than raft.min_free_mib").await;
    prometheus.raises("TroupeNodeUnfit").await;
    cluster.disks[2].empty();
    is_well(&cluster.nodes[0]).await;
    let run = cluster.nodes[2].submit(&json!({ "script": "true", "labels": ["node-3"] })).await;
    assert_eq!(cluster.finished(2, &run).await["outcome"], "succeeded");
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_a_wrong_key_takes_no_work_and_seals_nothing() {
    let (mut cluster, prometheus) = start(Plan::fake(3).patient()).await;
    register(&cluster, &GitServer::start("on: push").unwrap()).await;
    let key = cluster.dir.path().join("other.key");
    fs::write(&key, "fedcba9876543210".repeat(4)).unwrap();
    restart_with(&mut cluster, 1, &[("TROUPE_SECRETS__KEY_FILE", key.to_str().unwrap())]).await;
    takes_no_work(&cluster, 1, "its secrets.key_file lacks the key").await;
    let node = &cluster.nodes[1];
    let put = || node.request(Method::PUT, "/v1/repos/demo/secrets/A").json(&json!({ "value": "a" })).send();
    assert_eq!(put().await.unwrap().status(), StatusCode::CONFLICT);
    until("it logs a warning", async || node.log_tail().contains("lacks the key").then_some(())).await;
    prometheus.raises("TroupeNodeUnfit").await;
    prometheus.raises("TroupeKeysDiffer").await;
    fs::copy(cluster.dir.path().join("secrets.key"), key).unwrap();
    node.signal(Signal::HUP);
    is_well(node).await;
    assert_eq!(put().await.unwrap().status(), StatusCode::CREATED);
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_of_one_node_delete_and_demote_nothing() {
    let (mut cluster, prometheus) = start(Plan { shim: true, ..Plan::fake(3) }.patient()).await;
    let run = cluster.nodes[0].submit(&json!({ "script": "true" })).await;
    cluster.finished(0, &run).await;
    for node in &cluster.nodes {
        node.shim.as_ref().unwrap().clock_is_ahead(2 * 3_600_000);
    }
    let odd = [
        ("TROUPE_QUEUE__RETENTION_HOURS", "1"),
        ("TROUPE_QUEUE__MAX_OPEN_JOBS", "1"),
        ("TROUPE_CLUSTER__MAX_VOTERS", "1"),
        ("TROUPE_STORAGE__REPLICAS", "1"),
    ];
    restart_with(&mut cluster, 1, &odd).await;
    // A new leader applies retention and checks the voters at once.
    cluster.let_lead(1).await;
    let node = &cluster.nodes[1];
    let words =
        "queue.retention_hours differs: 1 on node-2, 9600 on node-1 and node-3; the cluster keeps 9600";
    health_names(node, words).await;
    assert!(node.cli(&["status"]).expect_success().contains(words));
    prometheus.raises("TroupeSettingsDiffer").await;
    for _ in 0..2 {
        node.submit(&json!({ "script": "true", "labels": ["nowhere"] })).await;
    }
    let path = format!("/v1/runs/{run}");
    assert!(node.try_get(&path).await.is_some());
    assert_eq!(node.get("/v1/cluster").await["voters"].as_array().map(Vec::len), Some(3));
    assert_eq!(node.get("/v1/storage").await["replicas"], 2);

    for number in 0..3 {
        restart_with(&mut cluster, number, &odd[..1]).await;
    }
    let has_logged = |words: &str| {
        cluster.nodes.iter().any(|node| fs::read_to_string(node.log_file()).unwrap().contains(words))
    };
    until("the value is adopted", async || has_logged("all voters have a new value").then_some(())).await;
    cluster.let_lead(cluster.others(cluster.leader().await).0).await;
    let deleted = "retention deleted finished runs count=1 retention_hours=1";
    until("the run is deleted", async || has_logged(deleted).then_some(())).await;
    is_well(&cluster.nodes[0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ca_that_expires_before_the_certificates_is_warned_of() {
    let (cluster, prometheus) = start(Plan::fake(3).patient()).await;
    let node = &cluster.nodes[0];
    let ca = cluster.dir.path().join("ca");
    let mut shorten = Command::new("openssl");
    shorten.args(["x509", "-days", "2", "-in", "ca.pem", "-signkey", "ca-key.pem", "-out"]);
    assert!(shorten.arg(node.dir.join("pki/ca.pem")).current_dir(ca).output().unwrap().status.success());
    node.signal(Signal::HUP);
    health_names(&cluster.nodes[1], "the CA's certificate on node-1 expires in 2 days").await;
    let expires = node.metric("troupe_certificate_expiry_timestamp_seconds").await.unwrap();
    assert!(expires < (now_millis() / 1000 + 3 * 86_400) as f64);
    until("it logs a warning", async || {
        node.log_tail().contains("the CA's certificate expires soon").then_some(())
    })
    .await;
    prometheus.raises("TroupeCaExpiring").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_whose_state_differs_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let (mut cluster, prometheus) =
        start(Plan { binary: Some(faulty::binary(dir.path())), ..Plan::fake(3) }.patient()).await;
    register(&cluster, &GitServer::start("on: push").unwrap()).await;
    faulty::inject(&cluster.nodes[2], "bug:diverging-state");
    restart_with(&mut cluster, 2, &[]).await;
    is_well(&cluster.nodes[0]).await;
    let put = cluster.nodes[0].request(Method::PUT, "/v1/repos/demo/variables/A");
    assert!(put.json(&json!({ "value": "a" })).send().await.unwrap().status().is_success());
    health_names(&cluster.nodes[0], "critical (state): the state on node-3 differs").await;
    prometheus.raises("TroupeStateDiffers").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_ends_the_notice_about_it() {
    let cluster = Cluster::start_with(&Plan::fake(1)).await;
    let checks = |health: &Value| {
        Vec::from_iter(health["findings"].as_array().unwrap().iter().map(|it| it["check"].clone()))
    };
    let node = &cluster.nodes[0];
    let before = node.get("/v1/health").await;
    assert_eq!((&before["well"], checks(&before)), (&json!(true), vec![json!("backup")]));
    node.bytes("/v1/cluster/backup").await;
    let after = node.get("/v1/health").await;
    assert!(after["last_backup_at"].is_u64() && checks(&after).is_empty(), "{after}");
}
