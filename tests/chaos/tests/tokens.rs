//! Tokens' secrets are known only to the node that created or checked them (row 54 of docs/internals/bad-input.md).

use std::path::PathBuf;

use chaos::cluster::Cluster;
use fixtures::files_with;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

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
    assert_eq!(files_with(dir, &secret).unwrap(), Vec::<PathBuf>::new());
    let files = files_with(dir, &node.token).unwrap();
    assert!(files.len() == 1 && files[0].ends_with("data/admin-token"), "{files:?}");
    // Proves that the search works: replicated text is found in a node's log.
    assert!(!files_with(dir, "a-word-that-is-replicated").unwrap().is_empty());
}
