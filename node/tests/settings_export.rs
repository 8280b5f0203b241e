//! `troupe settings apply` takes what `troupe settings export` writes, in the same cluster and in a new one.

use fixtures::mock_forge::Role;
use serde_json::{Value, json};

use crate::cli_support::troupe;
use crate::project_support::assert_has;
use crate::stored_settings::{put_all, settings, succeed};
use crate::support::{Alone, SECRET};
use crate::teams_support::Connected;

async fn run_all(node: &Alone, lines: &[&str]) {
    for line in lines {
        let done = troupe(&[&node.url("")], &node.token, &Vec::from_iter(line.split(' '))).await;
        assert_eq!(done.code, 0, "{line}: {}", done.stderr);
    }
}

/// Returns the export, after checking that its own cluster finds nothing to change.
async fn export(node: &Alone) -> String {
    let file = succeed(node, "export", "").await;
    for flags in ["", " --prune"] {
        assert_eq!(
            succeed(node, &format!("diff - --exit-code{flags}"), &file).await,
            "nothing would change\n"
        );
    }
    file
}

async fn assert_moves_to_new_cluster(old: &Alone) {
    let file = export(old).await;
    let new = Alone::start().await;
    succeed(&new, "apply -", &file).await;
    assert_eq!(export(&new).await, file);
    new.stop().await;
}

fn secrets_file(text: &str) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    file
}

#[tokio::test(flavor = "multi_thread")]
async fn odd_names_and_extreme_values_move() {
    let old = Alone::start().await;
    let repo = |url: &str| json!({ "clone_url": url, "webhook_secret": SECRET, "forge_id": u64::MAX, "labels": ["a,\"b"] });
    let value = "\u{feff}\0\u{7f}\u{85}\u{2028}'''\"\"\"\\\r\n\r#\n ";
    let requests = [
        ("repos/a.b/c", repo("git@example.com:a/b.git")),
        ("repos/demo", repo("ssh://ci@example.com:2222/demo.git")),
        ("repos/demo/variables/ODD", json!({ "value": value })),
        ("repos/demo/variables/EMPTY", json!({ "value": "" })),
        ("repos/*/variables/ALL", json!({ "value": "1" })),
        ("repos/demo/environments/%20%C4%B0.%22%27%23%5D*%20", json!({ "refs": ["*", "!x"] })),
        ("repos/demo/environments/variables", json!({})),
        ("repos/demo/variables/A?environment=variables", json!({ "value": "1" })),
        ("pools/none", json!({ "max": 0, "slots": 1024, "devices": { "gpu": 255 }, "forks": true })),
    ];
    put_all(&old, requests).await;
    run_all(&old, &["network allow demo [2001:db8::1]:443 2001:db8::/32 *.a.test --environment Live"]).await;
    assert_moves_to_new_cluster(&old).await;
    old.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn exceptions_for_forks_lift_nothing_in_a_new_cluster() {
    let old = Alone::start().await;
    old.add_repo("demo").await;
    run_all(&old, &["network allow demo a.internal --outsiders", "network mode acme/* off --outsiders"])
        .await;
    assert_moves_to_new_cluster(&old).await;
    old.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_beyond_the_limits_of_other_requests_move() {
    let old = Alone::start().await;
    let refs = Vec::from_iter((0..100).map(|number| format!("{number:0>30}")));
    let environments =
        Value::from_iter((0..100).map(|number| (format!("e{number}"), json!({ "refs": refs }))));
    let repo = json!({ "clone_url": "https://example.com/demo.git", "environments": environments });
    let repos = Value::from_iter((0..7).map(|number| (format!("r{number}"), repo.clone())));
    succeed(&old, "apply -", json!({ "repos": repos }).to_string()).await;

    let file = succeed(&old, "export", "").await;
    assert!(file.len() > 2 << 20 && file.matches(',').count() > 65_536);
    assert_eq!(succeed(&old, "apply -", file).await, "nothing changed\n");
    old.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_leave_out_removed_repositories_and_never_come_to_cover_all() {
    let old = Alone::start().await;
    old.add_repo("demo").await;
    old.add_repo("gone").await;
    let url = old.url("/chat");
    let rule = |repos: &[&str]| json!({ "url": url, "format": "slack", "repos": repos });
    put_all(&old, [("notifications/both", rule(&["demo", "gone"])), ("notifications/idle", rule(&["gone"]))])
        .await;
    run_all(&old, &["repo remove gone --yes"]).await;

    let file = export(&old).await;
    assert!(file.contains("repos = [\"demo\"]") && !file.contains("idle"), "{file}");
    assert_has(&settings(&old, "export", "").await.stderr, &["notifications.both", "notifications.idle"]);

    let new = Alone::start().await;
    let secrets = secrets_file(&format!("notifications.both.url = {url:?}"));
    succeed(&new, &format!("apply - --secrets {}", secrets.path().display()), &file).await;
    assert_eq!(export(&new).await, file);
    new.stop().await;
    old.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_reviewers_move_and_keep_their_environment_closed() {
    let world = Connected::to_gitlab(&["acme"], 240).await;
    let old = &world.node;
    old.add_repo("demo").await;
    world.member("ada", "acme", Role::Write).await;
    let (_, token) = old.post("/v1/tokens", json!({ "name": "bot", "right": "submit" })).await;
    put_all(
        old,
        [("repos/demo/environments/live", json!({ "reviewers": ["ada", "group:acme", "token:bot"] }))],
    )
    .await;
    for path in [format!("/v1/tokens/{}", token["id"].as_str().unwrap()), "/v1/connections/forge".to_owned()]
    {
        let (status, answer) = old.delete(&path).await;
        assert!(status.is_success(), "{answer}");
    }

    assert_has(&export(old).await, &["approval = true", "group:(removed):acme"]);
    assert_moves_to_new_cluster(old).await;
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repositories_that_the_forge_has_renamed_or_deleted_stop_no_other_setting() {
    let world = Connected::to_gitlab(&["acme"], 240).await;
    let old = &world.node;
    let renamed = world.add_repo("acme/app", "on: push\njobs: {}");
    let deleted = world.add_repo("acme/gone", "on: push\njobs: {}");
    let queue =
        json!({ "repos": { "acme/app": { "weight": 3 } }, "groups": { "web": { "repos": ["acme/web*"] } } });
    let requests = [
        ("connections/forge/repos/acme/app", Value::Null),
        ("connections/forge/repos/acme/gone", Value::Null),
        ("queue/policy", queue),
    ];
    put_all(old, requests).await;
    world.forge.remove_repo(deleted.0);
    // No command gives a weight to the member of a group.
    world.forge.rename_repo(renamed.0, "acme/web").unwrap();
    put_all(old, [("connections/forge", json!({}))]).await;
    old.until_state("the rename", |state| state.find_repo(&"acme/web".parse().unwrap()).is_some()).await;
    let file = export(old).await;

    let new = Connected::node(240).await;
    let secrets = secrets_file(&format!("connections.forge.token = {:?}", world.token));
    let apply = format!("apply - --skip-missing --secrets {}", secrets.path().display());
    assert_has(
        &succeed(&new, &apply, &file).await,
        &["! repos.\"acme/gone\"", "+ repos.\"acme/web\"", "+ queue.groups.web"],
    );
    new.stop().await;
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn provider_that_the_node_lacks_can_be_skipped() {
    let node = Alone::start().await;
    let file = "[pools.cloud]\nprovider = 'aws'\nmax = 1\n[pools.own]\nmax = 1";
    assert_has(
        &settings(&node, "apply -", file).await.stderr,
        &["line 2", "pools.providers", "--skip-missing"],
    );
    assert_has(
        &succeed(&node, "apply - --skip-missing", file).await,
        &["! pools.cloud.provider", "+ pools.own"],
    );
    node.stop().await;
}
