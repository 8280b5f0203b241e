//! The migration that ends editions, on the stored cluster of release 0.6.
//!
//! That cluster was founded with edition 0.2 and ended with 0.5. For each edition it has repositories `of-EDITION/KIND-ROUND`.
//! Those of the kind `plain` have only defaults, `chosen` have options, and `linked` belong to a connection. Round 1 is in the
//! snapshot, and round 2 is in the log, except for the registration of those of 0.2.

use chaos::cluster::Cluster;
use chaos::golden::{self, Golden};
use chaos::node::Node;
use chaos::{migration, released, until};
use reqwest::Method;
use serde_json::{Value, json};

/// Returns the stopped cluster, whose nodes still have the key `edition` in their configurations.
async fn stopped() -> (Cluster, Golden) {
    let (dir, stored) = golden::unpacked(&golden::of(released::SIXTH));
    let cluster = golden::stopped(dir, stored.at, &stored.token).await;
    migration::configure(&cluster, "0.2");
    (cluster, stored)
}

async fn start_and_agree(cluster: &mut Cluster) {
    cluster.start_all();
    cluster.settled().await;
    cluster.agreed_on(released::CURRENT).await;
}

fn kill_all(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().filter(|node| node.runs()).for_each(Node::kill);
}

async fn has_options(node: &Node, repo: &str, expected: Value) {
    let shown = node.get(&format!("/v1/repos/{repo}")).await;
    assert_eq!(shown.get("edition"), None, "{repo}");
    for (option, value) in expected.as_object().unwrap() {
        assert_eq!(&shown[option], value, "{option} of {repo}");
    }
}

async fn all_have_their_options(node: &Node) {
    let agents = node.get("/v1/repos/demo").await["held_senders"].clone();
    assert_eq!(agents[0], "Copilot");

    for (minor, round) in (2..=6).flat_map(|minor| [(minor, 1), (minor, 2)]) {
        let plain = json!({
            "builds_merge": true, "job_statuses": true, "combined_status": true, "separate_volumes": true,
            "submodules": [], "held_senders": agents, "approve_public_targets": true, "protected_refs": [],
            "rootless_docker": if minor < 4 { "off" } else { "trusted" },
            "reuse_setup": minor >= 5, "shares_status_names": minor >= 3,
        });
        has_options(node, &format!("of-0.{minor}/plain-{round}"), plain).await;

        // Both switches were set to the opposite of their edition's default.
        let chosen = json!({
            "job_statuses": minor < 4, "builds_merge": minor < 3, "rootless_docker": "all",
            "protected_refs": ["release/*"], "held_senders": ["robot"], "submodules": ["team/lib"],
            "combined_status": true, "approve_public_targets": true,
        });
        has_options(node, &format!("of-0.{minor}/chosen-{round}"), chosen).await;
    }

    // The cluster has never read the workflows of the first two, so it does not know their default branch.
    for (repo, refs) in [
        ("of-0.2/linked-1", json!(["refs/heads/.none"])),
        ("of-0.3/linked-1", json!(["refs/heads/.none"])),
        ("of-0.3/linked-2", json!(["refs/heads/trunk"])),
        ("of-0.4/linked-2", json!([])),
    ] {
        has_options(node, repo, json!({ "protected_refs": refs })).await;
    }
}

async fn is_migrated_once(cluster: &Cluster, stored: &Golden) {
    for node in &cluster.nodes[..cluster.peers()] {
        all_have_their_options(node).await;
        assert_eq!(migration::recorded(node).await, migration::behind(&stored.seen), "{}", node.name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_edition_gets_todays_options_and_is_reported_once() {
    let (mut cluster, stored) = stopped().await;
    let behind = migration::behind(&stored.seen);
    let is_behind = |name: &str| behind.iter().any(|one| one == name);
    assert!(is_behind(migration::CLUSTER) && is_behind("of-0.5/plain-1") && !is_behind("of-0.6/plain-1"));

    start_and_agree(&mut cluster).await;
    is_migrated_once(&cluster, &stored).await;
    until("the leader's log has a line for each", async || {
        cluster.nodes.iter().any(|node| migration::logged(node) == behind.len()).then_some(())
    })
    .await;

    cluster.nodes.iter_mut().for_each(Node::stop);
    start_and_agree(&mut cluster).await;
    is_migrated_once(&cluster, &stored).await;
    assert_eq!(cluster.nodes.iter().map(migration::logged).sum::<usize>(), behind.len());
}

/// Sets a variable, and returns once the cluster has acknowledged it.
async fn leave_mark(node: &Node, name: &str) {
    until("the variable is stored", async || {
        let request = node.request(Method::PUT, &format!("/v1/repos/marks/*/variables/{name}"));
        let answer = request.json(&json!({ "value": "kept" })).send().await.ok()?;
        answer.status().is_success().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_are_killed_around_the_agreement_lose_nothing_and_migrate_once() {
    let (mut cluster, stored) = stopped().await;

    // When it is due: the last node has just registered with this build.
    cluster.start_all();
    golden::until_registered(&cluster).await;
    kill_all(&mut cluster);

    // When the first node has applied it. The others may not have, and no snapshot may be written yet.
    cluster.start_all();
    until("a peer has agreed", async || {
        for node in &cluster.nodes[..cluster.peers()] {
            if node.try_get("/v1/cluster").await.is_some_and(|shown| shown["release"] == released::CURRENT) {
                return Some(());
            }
        }
        None
    })
    .await;
    kill_all(&mut cluster);

    // At the first write that the cluster then takes.
    cluster.start_all();
    leave_mark(&cluster.nodes[0], "FIRST").await;
    kill_all(&mut cluster);

    start_and_agree(&mut cluster).await;
    leave_mark(&cluster.nodes[0], "AFTER").await;
    kill_all(&mut cluster);

    start_and_agree(&mut cluster).await;
    is_migrated_once(&cluster, &stored).await;
    let marks = cluster.nodes[0].get("/v1/repos/marks/*/variables").await.to_string();
    assert!(marks.contains("FIRST") && marks.contains("AFTER"), "{marks}");

    golden::at_rest(&cluster).await;
    let mut expected = migration::migrated(&stored.seen);
    expected.retain(|request, _| request.starts_with("GET "));
    golden::assert_shows(&cluster.nodes[0], &expected, stored.at).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn exported_settings_with_editions_still_apply() {
    let (mut cluster, stored) = stopped().await;
    start_and_agree(&mut cluster).await;
    let node = &cluster.nodes[0];

    let mut settings = stored.seen["GET /v1/settings"].body["settings"].clone();
    assert_eq!(settings["cluster"]["edition"], "0.5");
    assert_eq!(settings["repos"]["of-0.2/plain-1"]["edition"], "0.2");

    // The file has the old defaults, which must not undo the migration.
    assert_eq!(apply(node, &settings).await, json!([]));
    all_have_their_options(node).await;

    settings["repos"]["of-0.2/plain-1"]["labels"] = json!(["from-the-file"]);
    assert_ne!(apply(node, &settings).await, json!([]));
    has_options(node, "of-0.2/plain-1", json!({ "labels": ["from-the-file"] })).await;
    all_have_their_options(node).await;
    assert!(!node.get("/v1/settings").await.to_string().contains("edition"));
}

/// Applies settings, and returns the changes.
async fn apply(node: &Node, settings: &Value) -> Value {
    let request = node.request(Method::POST, "/v1/settings").json(&json!({ "settings": settings }));
    let answer = request.send().await.unwrap();
    let status = answer.status();
    let report: Value = answer.json().await.unwrap();

    assert!(status.is_success(), "{status} {report:#}");
    report["changes"].clone()
}
