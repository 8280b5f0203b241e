//! Follows "Back up and restore" in docs/operations/backup.md step by step, with real processes. Also checks that
//! files on a node's disk can be read after the node was reseeded with a new id.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use chaos::cluster::{Cluster, Plan, text};
use chaos::node::Node;
use chaos::push::{Webhook, run_of};
use chaos::stored::until_copied;
use chaos::until;
use fixtures::{MockForge, PrivateGit};
use reqwest::Method;
use serde_json::{Value, json};

const WORKFLOW: &str =
    "on: push\njobs:\n  build:\n    runs-on: node-1\n    steps:\n      - run: echo built\n";

/// Registers the repository, or changes its forge.
async fn register(node: &Node, git: &PrivateGit, api_url: &str) {
    let body = json!({
        "clone_url": git.url(), "webhook_secret": "the secret of a demo",
        "combined_status": false,
        "statuses": { "forge": "gitea", "api_url": api_url, "token": "status" },
    });
    let request = node.request(Method::PUT, "/v1/repos/demo").json(&body);
    assert!(request.send().await.unwrap().status().is_success());
}

async fn submit(node: &Node, script: &str, label: &str) -> String {
    let body = json!({ "script": script, "labels": [label], "artifacts": ["out"] });
    let answer = node.request(Method::POST, "/v1/runs").json(&body).send().await.unwrap();
    answer.json::<Value>().await.unwrap()["id"].as_str().unwrap().to_owned()
}

/// Runs a job on this node until it has finished, with output and an artifact.
async fn left_on(cluster: &Cluster, node: usize) -> String {
    let name = &cluster.nodes[node].name;
    let run = submit(&cluster.nodes[0], &format!("echo here is {name}; echo {name} > out"), name).await;
    assert_eq!(cluster.finished(0, &run).await["outcome"], "succeeded");
    // Waits for the statement, which is a file of a backup too.
    let _ = cluster.nodes[1].cli(&["provenance", "get", &run]).expect_success();
    run
}

/// Returns what a node shows of a run: the run, its log and its artifact.
async fn shown(node: &Node, run: &str) -> (Value, Vec<u8>, Vec<u8>) {
    let attempt = format!("/v1/attempts/{run}.0/1");
    let seen = node.get(&format!("/v1/runs/{run}")).await;
    (seen, node.bytes(&format!("{attempt}/log")).await, node.bytes(&format!("{attempt}/artifacts/out")).await)
}

fn commands(out: &str) -> Value {
    serde_json::from_str(out).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_restores_a_cluster_after_the_loss_of_all_machines() {
    let mut cluster = Cluster::start_with(&Plan { signs: true, ..Plan::fake(3) }).await;
    let git = PrivateGit::start(WORKFLOW, "", "").unwrap();
    let forge = Arc::new(MockForge::with_token("gitea", "status").unwrap());
    // The forge is down, so statuses for it have to wait.
    register(&cluster.nodes[0], &git, "http://127.0.0.1:1").await;
    cluster.nodes[1].get("/v1/repos/demo").await;
    let pushed = Webhook::push(&git.commit("file", "x").unwrap(), "d-1");
    let delivery = pushed.accepted(&cluster.nodes[1]).await;
    let built = run_of(&cluster.nodes[0], &delivery).await;
    cluster.finished(0, &built).await;
    let second = left_on(&cluster, 1).await;
    let third = left_on(&cluster, 2).await;
    let go = cluster.dir.path().join("go");
    let running =
        submit(&cluster.nodes[0], &format!("until test -f {}; do sleep 0.05; done", go.display()), "linux")
            .await;
    until("the job is running", async || {
        let seen = cluster.nodes[0].try_get(&format!("/v1/runs/{running}")).await?;
        (seen["jobs"][0]["state"] == "running").then_some(())
    })
    .await;

    // 1. Take a backup from any node.
    let file = cluster.dir.path().join("troupe.backup");
    let backup = ["cluster", "backup", text(&file), "--blobs", "--json"];
    let taken = commands(&cluster.nodes[1].cli(&backup).expect_success());
    let id = cluster.nodes[0].get("/v1/cluster").await["id"].clone();
    assert_eq!((&taken["cluster"], &taken["runs"]), (&id, &json!(4)));
    // Each of the two artifacts is a manifest, its data and a statement.
    assert_eq!((&taken["blobs"]["files"], &taken["blobs"]["missing"]), (&json!(6), &json!([])));
    assert_eq!(taken["size"], fs::metadata(&file).unwrap().len());
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let again = cluster.nodes[1].cli(&backup);
    assert!(again.code == 4 && again.err.contains("--force"), "{again:?}");
    let mut before = Vec::new();
    for run in [&second, &third] {
        before.push(shown(&cluster.nodes[0], run).await);
    }

    // 2. All machines are lost.
    for node in &mut cluster.nodes {
        node.kill();
        fs::remove_dir_all(node.data()).unwrap();
    }
    fs::write(&go, "").unwrap();

    // 3. Restore the backup on one machine. Nothing is written if the backup is incomplete.
    let config = cluster.nodes[0].dir.join("config.toml");
    let restore = |file: &Path| {
        cluster.nodes[0].cli(&["cluster", "restore", text(file), "--config", text(&config), "--json"])
    };
    let cut = cluster.dir.path().join("cut.backup");
    fs::write(&cut, &fs::read(&file).unwrap()[..1000]).unwrap();
    let refused = restore(&cut);
    assert!(refused.code == 2 && refused.err.contains("unexpected end of file"), "{refused:?}");
    assert!(!cluster.nodes[0].data().exists());
    let restored = commands(&restore(&file).expect_success());
    assert_eq!((&restored["interrupted_jobs"], &restored["dropped_statuses"]), (&json!(1), &json!(1)));
    assert_eq!(restored["unopened_repositories"], json!([]));
    let refused = restore(&file);
    assert!(refused.code == 4 && refused.err.contains("is not empty"), "{refused:?}");

    // 4. Start that machine. It has all data.
    cluster.nodes[0].start();
    until("the node leads the new cluster", async || {
        let seen = cluster.nodes[0].try_get("/v1/cluster").await?;
        (seen["id"] == restored["new_cluster"] && seen["is_me"] == true).then_some(())
    })
    .await;
    assert_ne!(restored["new_cluster"], id);
    // The interrupted job starts again.
    assert_eq!(cluster.finished(0, &running).await["outcome"], "succeeded");
    for (run, before) in [&second, &third].into_iter().zip(&before) {
        assert_eq!(shown(&cluster.nodes[0], run).await, *before);
    }

    // 5. The others join as new nodes and get copies of the first node's files.
    fs::remove_dir_all(cluster.nodes[1].dir.join("pki")).unwrap();
    let name = cluster.nodes[1].name.clone();
    let token = cluster.nodes[0].cli(&["token", "create", &name, "--right", "join"]).expect_success();
    cluster.nodes[1].join(&token);
    until("the second node has joined", async || {
        let seen = cluster.nodes[1].try_get("/v1/nodes").await?;
        (seen["items"].as_array()?.len() == 2).then_some(())
    })
    .await;
    assert_eq!(shown(&cluster.nodes[1], &third).await, before[1]);
    until_copied(&cluster).await;

    // The forge is up again. It receives only new statuses, no old ones. A repeated push is recognized.
    register(&cluster.nodes[0], &git, &forge.api_url()).await;
    assert_eq!(
        pushed.post(&cluster.nodes[0]).await.unwrap().json::<Value>().await.unwrap()["delivery"],
        delivery
    );
    let commit = git.commit("file", "y").unwrap();
    let next = Webhook::push(&commit, "d-2").accepted(&cluster.nodes[1]).await;
    run_of(&cluster.nodes[0], &next).await;
    let seen = Arc::clone(&forge);
    let told = tokio::task::spawn_blocking(move || {
        seen.wait(Duration::from_secs(60), |told, _| told.last().is_some_and(|last| last.state == "success"))
    });
    let told = told.await.unwrap().unwrap();
    assert!(told.iter().all(|one| one.commit == commit), "{told:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn reseeded_node_still_serves_the_files_on_its_disk() {
    // No other node may have a copy.
    let more = "storage = { replicas = 1 }".to_owned();
    let mut cluster = Cluster::start_with(&Plan { signs: true, more, ..Plan::fake(3) }).await;
    cluster.let_lead(0).await;
    let run = left_on(&cluster, 2).await;
    let before = shown(&cluster.nodes[0], &run).await;
    cluster.nodes[2].stop();
    // While that node is down, a backup lacks its files and says so. Later, others may have them too: the
    // reseeded node does not count its own copies until it has registered.
    let said = cluster.nodes[0].cli(&["cluster", "backup", "-", "--blobs"]);
    assert!(said.code == 1 && said.err.contains("1 logs and 2 files of node-3 are missing"), "{}", said.err);
    let config = cluster.nodes[2].dir.join("config.toml");
    let _ = cluster.nodes[0].cli(&["cluster", "reseed", "--config", text(&config)]).expect_success();
    cluster.nodes[2].start();
    cluster.settled().await;
    for node in &cluster.nodes {
        assert_eq!(shown(node, &run).await, before, "{}", node.name);
    }
    until_copied(&cluster).await;
}

/// The runs that an answer lists as lost, each with a log and an artifact.
fn lost_runs(lost: &Value) -> Vec<String> {
    let logs = lost["items"].as_array().unwrap().iter().filter(|item| item["artifact"].is_null());
    let mut runs: Vec<_> = logs.map(|log| log["attempt"].as_str().unwrap().replace(".0/1", "")).collect();
    runs.sort();
    assert_eq!((&lost["logs"], &lost["artifacts"]), (&json!(runs.len()), &json!(runs.len())), "{lost}");
    runs
}

async fn until_it_leads(node: &Node) {
    until("the node leads", async || (node.try_get("/v1/cluster").await?["is_me"] == true).then_some(()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recover_and_restore_list_their_losses_and_keep_what_disks_have() {
    let more = "storage = { replicas = 1 }".to_owned();
    let mut cluster = Cluster::start_with(&Plan { signs: true, more, ..Plan::fake(3) }.patient()).await;
    cluster.let_lead(0).await;
    let runs = [left_on(&cluster, 0).await, left_on(&cluster, 1).await, left_on(&cluster, 2).await];
    let before = [shown(&cluster.nodes[0], &runs[0]).await, shown(&cluster.nodes[0], &runs[1]).await];
    until_copied(&cluster).await;
    let file = cluster.dir.path().join("troupe.backup");
    let _ = cluster.nodes[0].cli(&["cluster", "backup", text(&file)]).expect_success();
    let verified = cluster.nodes[0].cli(&["cluster", "backup", "--verify", text(&file), "--json"]);
    assert_eq!(lost_runs(&commands(&verified.expect_success())["lost"]), runs);
    cluster.nodes.iter_mut().for_each(Node::kill);
    fs::remove_dir_all(cluster.nodes[2].data()).unwrap();

    // A recovery keeps what the first disk has, and says beforehand what it lacks.
    let [first, second] = [0, 1].map(|node| cluster.nodes[node].dir.join("config.toml"));
    let recover = ["cluster", "recover", "--config", text(&first)];
    let said = cluster.nodes[0].cli(&recover);
    assert!(said.err.contains("will lack 2 logs, 2 artifacts") && said.out.contains(&runs[2]), "{said:?}");
    let recovered = cluster.nodes[0].cli(&[&recover[..], &["--yes", "--json"]].concat());
    assert_eq!(lost_runs(&commands(&recovered.expect_success())["lost"]), runs[1..]);
    cluster.nodes[0].start();
    until_it_leads(&cluster.nodes[0]).await;

    // The second machine brings its files along. The rest is forgotten.
    let _ = cluster.nodes[0].cli(&["cluster", "reseed", "--config", text(&second)]).expect_success();
    cluster.nodes[1].start();
    until("only the files of the third disk are lost", async || {
        let lost = cluster.nodes[0].try_get("/v1/storage/lost").await?;
        (lost["logs"] == 1 && lost["artifacts"] == 1).then_some(())
    })
    .await;
    let listed = cluster.nodes[0].cli(&["cluster", "forget-lost", "--json"]);
    assert_eq!((listed.code, &lost_runs(&commands(&listed.out))[..]), (4, &runs[2..]));
    assert_eq!(cluster.nodes[0].get("/v1/storage").await["unavailable"], 3);
    let forgot = cluster.nodes[0].cli(&["cluster", "forget-lost", "--yes"]).expect_success();
    assert_eq!(forgot, "forgot 1 log, 1 artifact");
    assert_eq!(cluster.nodes[0].get("/v1/storage").await["unavailable"], 0);
    assert_eq!(cluster.nodes[0].get(&format!("/v1/runs/{}", runs[2])).await["outcome"], "succeeded");
    for (run, before) in runs.iter().zip(&before) {
        assert_eq!(shown(&cluster.nodes[0], run).await, *before);
    }

    // A backup of only the state is restored over the second node, whose files stay.
    cluster.nodes[..2].iter_mut().for_each(Node::kill);
    let restore = ["cluster", "restore", text(&file), "--config", text(&second), "--json"];
    let looked = cluster.nodes[1].cli(&[&restore[..], &["--dry-run"]].concat());
    assert_eq!(lost_runs(&commands(&looked.expect_success())["lost"]), [runs[0].clone(), runs[2].clone()]);
    let refused = cluster.nodes[1].cli(&restore);
    assert!(refused.code == 4 && refused.err.contains("--replace"), "{refused:?}");
    let _ = cluster.nodes[1].cli(&[&restore[..], &["--replace"]].concat()).expect_success();
    cluster.nodes[1].start();
    until_it_leads(&cluster.nodes[1]).await;
    assert_eq!(shown(&cluster.nodes[1], &runs[1]).await, before[1]);
}
