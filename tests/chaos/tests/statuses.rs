//! A private repository, from the push to its commit statuses, while the leader dies; first with a wrong
//! token. Tokens must not appear in any log or file of a node.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use chaos::cluster::{Cluster, Plan};
use chaos::push::{Webhook, run_of};
use chaos::until;
use fixtures::{MockForge, PrivateGit, Told};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

/// Longer than any election.
const TIME_LIMIT: Duration = Duration::from_secs(60);
const SECRET: &str = "the secret of a demo";

/// Returns a token. It is assembled here, so that it does not appear in any command line of this test.
fn token(of: &str) -> String {
    ["t0k", "en-", of].concat()
}

fn workflow(label: &str, go: &Path) -> String {
    let go = go.display();
    format!(
        "on: push\njobs:\n  build:\n    runs-on: {label}\n    steps:\n      - run: until test -f {go}; do sleep 0.05; done\n"
    )
}

async fn register(cluster: &Cluster, git: &PrivateGit, forge: &MockForge, clone_token: &str) {
    let body = json!({
        "clone_url": git.url(), "webhook_secret": SECRET, "token": clone_token, "job_statuses": false, "combined_status": false,
        "statuses": { "forge": "gitlab", "api_url": forge.api_url(), "token": token("status") },
    });
    let request = cluster.nodes[0].request(Method::PUT, "/v1/repos/demo").json(&body);
    assert!(request.send().await.unwrap().status().is_success());
    for node in &cluster.nodes {
        node.get("/v1/repos/demo").await;
    }
}

async fn told(forge: &Arc<MockForge>, state: &'static str) -> Vec<Told> {
    let forge = Arc::clone(forge);
    let seen = move || forge.wait(TIME_LIMIT, |told, _| told.last().is_some_and(|last| last.state == state));
    tokio::task::spawn_blocking(seen).await.unwrap().unwrap()
}

async fn drain(cluster: &Cluster, node: usize, drain: bool) {
    let path = format!("/v1/nodes/{}/drain", cluster.nodes[node].name);
    let request = cluster.nodes[node].request(Method::POST, &path).json(&json!({ "drain": drain }));
    assert_eq!(request.send().await.unwrap().status(), StatusCode::OK);
}

/// Finds the files in a directory that contain any of these strings.
fn holding(directory: &Path, needles: &[String], found: &mut Vec<String>) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_symlink() {
            continue;
        }
        if path.is_dir() {
            holding(&path, needles, found);
        } else if let Ok(bytes) = std::fs::read(&path) {
            let text = String::from_utf8_lossy(&bytes);
            if needles.iter().any(|needle| text.contains(needle)) {
                found.push(path.display().to_string());
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn statuses_arrive_in_order_despite_a_dead_leader_and_tokens_never_leak() {
    let mut cluster = Cluster::start_with(&Plan::fake(3)).await;
    let leader = cluster.leader().await;
    let go = tempfile::tempdir().unwrap();
    let (runner, _) = cluster.others(leader);
    let go = go.path().join("go");
    let git =
        PrivateGit::start(&workflow(&cluster.nodes[runner].name, &go), "x-access-token", &token("right"))
            .unwrap();
    let forge = Arc::new(MockForge::with_token("gitlab", &token("status")).unwrap());
    // With a wrong token, the delivery waits and shows the reason.
    register(&cluster, &git, &forge, &token("wrong")).await;
    let commit = git.commit("file", "x").unwrap();
    let delivery = Webhook::push(&commit, "d-1").accepted(&cluster.nodes[runner]).await;
    let reason = until("the delivery shows why it waits", async || {
        let seen = cluster.nodes[runner].try_get(&format!("/v1/deliveries/{delivery}")).await?;
        Some(seen["reason"].as_str()?.to_owned()).filter(|reason| !reason.is_empty())
    })
    .await;
    assert!(reason.contains("Authentication failed") && !reason.contains("t0ken"), "{reason}");
    // With the right token it continues. Its job waits for the drained node.
    drain(&cluster, runner, true).await;
    register(&cluster, &git, &forge, &token("right")).await;
    let run = run_of(&cluster.nodes[runner], &delivery).await;
    told(&forge, "pending").await;
    drain(&cluster, runner, false).await;
    told(&forge, "running").await;
    cluster.nodes[leader].kill();
    std::fs::create_dir_all(go.parent().unwrap()).unwrap();
    std::fs::write(&go, "").unwrap();
    let all = told(&forge, "success").await;
    let states: Vec<&str> = all.iter().map(|one| one.state.as_str()).collect();
    assert_eq!(states, ["pending", "running", "success"]);
    for one in &all {
        assert_eq!((one.repository.as_str(), &one.commit), ("team/demo", &commit));
        assert!(one.target_url.ends_with(&format!("/runs/{run}")), "{}", one.target_url);
    }
    // The new leader may have told the forge before this node has applied the end.
    let outcome = until("the run has ended", async || {
        Some(cluster.nodes[runner].try_get(&format!("/v1/runs/{run}")).await?["outcome"].clone())
            .filter(Value::is_string)
    });
    assert_eq!(outcome.await, "succeeded");
    let mut found = Vec::new();
    let needles = ["right", "wrong", "status"].map(token);
    holding(cluster.dir.path(), &needles, &mut found);
    assert_eq!(found, Vec::<String>::new(), "these files contain a token");
    holding(cluster.dir.path(), &[git.url()], &mut found);
    assert!(found.len() >= 3, "the search did not cover the nodes' files: {found:?}");
}
