//! Settings files of releases up to 0.6, which have the key `edition`.

use serde_json::{Value, json};

use crate::project_support::assert_has;
use crate::stored_settings::{put_all, settings, succeed};
use crate::support::Alone;
use crate::teams_support::Connected;

/// What release 0.6 exports of a repository of edition 0.2. It omits `rootless_docker` and `submodules`.
const EXPORT: &str = r#"[cluster]
edition = "0.2"

[repos.demo]
clone_url = "https://example.com/demo.git"
edition = "0.2"
approve_public_targets = false
builds_merge = false
combined_status = false
held_senders = []
job_statuses = false
protected_refs = []
retry_flaky = true
reuse_setup = false
separate_volumes = false
shares_status_names = false
"#;

async fn shown(node: &Alone, repo: &str, options: &str) -> Value {
    let (_, view) = node.get(&format!("/v1/repos/{repo}")).await;
    options.split(' ').map(|option| view[option].clone()).collect()
}

async fn assert_changes_nothing(node: &Alone, file: &str) {
    for command in ["apply -", "apply - --prune"] {
        assert_eq!(succeed(node, command, file).await, "nothing changed\n", "{command}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn old_export_gives_a_new_cluster_what_the_migration_gives() {
    let node = Alone::start().await;
    let done = settings(&node, "apply -", EXPORT).await;
    assert_eq!(done.code, 0, "{}", done.stderr);
    assert_has(&done.stderr, &["the key edition is obsolete", "held_senders, job_statuses"]);

    let kept = shown(&node, "demo", "rootless_docker reuse_setup shares_status_names retry_flaky").await;
    assert_eq!(kept, json!(["off", false, false, true]));
    let replaced =
        "builds_merge separate_volumes job_statuses combined_status approve_public_targets submodules";
    assert_eq!(shown(&node, "demo", replaced).await, json!([true, true, true, true, true, []]));

    let file = succeed(&node, "export", "").await;
    assert_has(&file, &["Copilot"]);
    assert!(!file.contains("edition"), "{file}");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_export_changes_nothing_in_its_migrated_cluster() {
    let node = Alone::start().await;
    let migrated = json!({
        "clone_url": "https://example.com/demo.git", "webhook_secret": "hush-hook", "retry_flaky": true,
        "rootless_docker": "off", "reuse_setup": false, "shares_status_names": false,
    });
    put_all(&node, [("repos/demo", migrated)]).await;

    assert_changes_nothing(&node, EXPORT).await;
    assert_changes_nothing(&node, "[cluster]\nedition = '0.3'\n[repos.demo]").await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn omitted_option_keeps_a_later_choice_and_is_pruned_to_its_old_default() {
    let node = Alone::start().await;
    let chosen = json!({ "clone_url": "https://example.com/demo.git", "webhook_secret": "hush-hook", "rootless_docker": "all" });
    put_all(&node, [("repos/demo", chosen)]).await;
    let file = "[repos.demo]\nedition = '0.3'";

    succeed(&node, "apply -", file).await;
    assert_eq!(shown(&node, "demo", "rootless_docker reuse_setup").await, json!(["all", true]));

    succeed(&node, "apply - --prune", file).await;
    assert_eq!(shown(&node, "demo", "rootless_docker reuse_setup").await, json!(["off", true]));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn file_without_the_key_does_not_prune_a_kept_option_unasked() {
    let node = Alone::start().await;
    let kept = json!({ "clone_url": "https://example.com/demo.git", "webhook_secret": "hush-hook", "rootless_docker": "off" });
    put_all(&node, [("repos/demo", kept)]).await;

    let refused = settings(&node, "apply - --prune", "[repos.demo]").await;

    assert_ne!(refused.code, 0);
    assert_has(&refused.stderr, &["gives its jobs a Docker engine", "--lift-protections"]);
    assert_eq!(shown(&node, "demo", "rootless_docker").await, json!(["off"]));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_repository_has_its_own_edition_or_else_that_of_the_cluster() {
    let node = Alone::start().await;
    let url = "https://example.com/demo.git";
    let repos = json!({
        "plain": { "clone_url": url },
        "unset": { "clone_url": url, "rootless_docker": null },
        "chosen": { "clone_url": url, "edition": "0.3", "rootless_docker": "trusted", "builds_merge": false },
        "newest": { "clone_url": url, "edition": "0.6", "job_statuses": false },
    });
    let body = json!({ "settings": { "cluster": { "edition": "0.3" }, "repos": repos } });
    let (status, answer) = node.post("/v1/settings", body).await;
    assert_eq!(status, 200, "{answer}");

    for (repo, expected) in [
        ("plain", json!(["off", false, true, true])),
        ("unset", json!(["off", false, true, true])),
        ("chosen", json!(["trusted", false, false, true])),
        ("newest", json!(["trusted", true, true, false])),
    ] {
        let found = shown(&node, repo, "rootless_docker reuse_setup builds_merge job_statuses").await;
        assert_eq!(found, expected, "{repo}");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn forge_decides_on_no_protected_refs_of_an_old_repository() {
    let world = Connected::to_gitlab(&["acme"], 240).await;
    let _sources = world.add_repo("acme/app", "on: push\njobs: {}");
    let file =
        "[connections.forge]\n[repos.'acme/app']\nconnection = 'forge'\nedition = '0.3'\nprotected_refs = []";

    succeed(&world.node, "apply -", file).await;
    assert_eq!(shown(&world.node, "acme/app", "protected_refs").await, json!([["refs/heads/.none"]]));
    assert_changes_nothing(&world.node, file).await;
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_edition_is_refused_at_its_line() {
    let node = Alone::start().await;
    for file in ["[cluster]\nedition = '0.9'", "[repos.demo]\nedition = 0.3"] {
        let refused = settings(&node, "apply -", file).await;
        assert_eq!(refused.code, 2, "{file}");
        assert_has(&refused.stderr, &["line 2", "obsolete key"]);
    }
    node.stop().await;
}
