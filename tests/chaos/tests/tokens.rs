//! Tokens' secrets are known only to the node that created or checked them (row 54 of docs/bad-input.md).

use std::path::{Path, PathBuf};
use std::process::Command;

use chaos::cluster::Cluster;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

/// Finds the files in `dir` that contain this text. A search in unoptimized Rust would take half a minute.
fn holding(dir: &Path, text: &str) -> Vec<PathBuf> {
    let grep = Command::new("grep").env("LC_ALL", "C").args(["-rlaF", "-e", text]).arg(dir).output().unwrap();
    assert!(matches!(grep.status.code(), Some(0 | 1)), "{}", String::from_utf8_lossy(&grep.stderr));
    String::from_utf8(grep.stdout).unwrap().lines().map(PathBuf::from).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_admin_token_is_written_to_disk() {
    let cluster = Cluster::start(3).await;
    let (follower, _) = cluster.others(cluster.leader().await);
    let node = &cluster.nodes[follower];
    // Create the token through a follower, so that the leader appends the entry. Also use it there, so that
    // the submit is forwarded.
    let body = json!({ "name": "ci", "right": "submit" });
    let made = node.request(Method::POST, "/v1/tokens").json(&body).send().await.unwrap();
    assert_eq!(made.status(), StatusCode::CREATED);
    let secret = made.json::<Value>().await.unwrap()["token"].as_str().expect("shown once").to_owned();
    let submit = reqwest::Client::new().post(node.url() + "/v1/runs").bearer_auth(&secret);
    let job = json!({ "script": "echo a-word-that-is-replicated", "labels": ["no-such-node"] });
    assert_eq!(submit.json(&job).send().await.unwrap().status(), StatusCode::CREATED);

    let dir = cluster.dir.path();
    assert_eq!(holding(dir, &secret), Vec::<PathBuf>::new());
    let files = holding(dir, &node.token);
    assert!(files.len() == 1 && files[0].ends_with("data/admin-token"), "{files:?}");
    // Proves that the search works: replicated text is found in a node's log.
    assert!(!holding(dir, "a-word-that-is-replicated").is_empty());
}
