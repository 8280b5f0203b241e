//! Each row of the table of options reaches the command line, the API, the settings file and the audit log.

use cluster_state::options::{self, Row};
use cluster_state::{Editor, Shape};
use serde_json::{Value, json};

use crate::cli_support::{troupe, troupe_with};
use crate::support::Alone;
use crate::trust_support::Team;

/// Returns a value of the row's shape that differs from the present one, and that value as an argument.
fn other_value(row: &Row, present: &Value) -> (Value, String) {
    let value = match row.field.shape {
        Shape::Flag => json!(present == false),
        Shape::Number(limit) => json!(if *present == limit { limit - 1 } else { limit }),
        Shape::Choice(all) => json!(all.iter().rfind(|choice| present != **choice)),
        Shape::List => return (json!(["acme/other"]), "acme/other".to_owned()),
        _ => json!("other"),
    };
    let argument = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    (value, argument)
}

async fn shown(node: &Alone, repo: &str, row: &Row) -> Value {
    node.get(&format!("/v1/repos/{repo}")).await.1[row.key()].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_option_is_set_by_whoever_may_and_shown_audited_and_exported() {
    let node = Alone::start().await;
    let url = node.url("");
    let (_, created) =
        node.post("/v1/tokens", json!({ "name": "ann", "right": "admin", "repos": ["acme/*"] })).await;
    let maintainer = created["token"].as_str().unwrap();

    let mut wanted = Vec::new();
    for row in options::all() {
        let repo = format!("acme/with-{}", row.key());
        node.add_repo(&repo).await;
        let (value, argument) = other_value(row, &shown(&node, &repo, row).await);
        let args = ["repo", "add", &repo, &format!("--{}", row.flag()), &argument];

        let done = troupe(&[&url], maintainer, &args).await;
        assert_eq!(done.code == 0, row.field.editor == Editor::Maintainer, "{repo}: {}", done.stderr);
        if done.code != 0 {
            let done = troupe(&[&url], &node.token, &args).await;
            assert_eq!(done.code, 0, "{repo}: {}", done.stderr);
        }
        assert_eq!(shown(&node, &repo, row).await, value, "{repo}");

        let (_, audit) = node.get(&format!("/v1/audit?repo={repo}&limit=1")).await;
        let fields = audit["items"][0]["changes"][0]["fields"].as_array().unwrap();
        assert!(fields.iter().any(|field| field["name"] == row.key() && field["new"] == value), "{audit}");

        // Another change keeps the option.
        assert_eq!(troupe(&[&url], &node.token, &["repo", "add", &repo, "--forge-id", "7"]).await.code, 0);
        wanted.push((repo, row, value));
    }

    let file = troupe(&[&url], &node.token, &["settings", "export"]).await.text();
    let other = Alone::start().await;
    let args = ["settings", "apply", "-", "--lift-protections"];
    let done = troupe_with(&[&other.url("")], &other.token, &args, file.as_bytes()).await;
    assert_eq!(done.code, 0, "{}", done.stderr);
    for (repo, row, value) in wanted {
        assert_eq!(shown(&other, &repo, row).await, value, "{repo}");
    }
    node.stop().await;
    other.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_option_is_refused_by_its_name_and_null_changes_nothing() {
    let node = Alone::start().await;
    node.add_repo("demo").await;
    let url = "https://example.com/demo.git";

    for (path, body, expected) in [
        ("repos", json!({ "clone_url": url, "retry_flakey": true }), "unknown field `retry_flakey`"),
        ("repos", json!({ "clone_url": url, "docker": "true" }), "docker: expected true or false"),
        ("repos", json!({ "clone_url": url, "rootless_docker": "on" }), "expected one of \"off\""),
        ("repos", json!({ "clone_url": url, "labels": [1] }), "labels: expected a list"),
        ("options", json!({ "docker": true }), "only an administrator of the cluster may change `docker`"),
    ] {
        let (status, problem) = node.put(&format!("/v1/{path}/demo"), body).await;
        assert_eq!(status, 400, "{problem}");
        assert!(problem["detail"].as_str().unwrap().contains(expected), "{problem}");
    }

    let before = node.get("/v1/repos/demo").await.1;
    let mut body = Value::from_iter(options::all().map(|row| (row.key(), Value::Null)));
    body["clone_url"] = url.into();
    assert!(node.put("/v1/repos/demo", body).await.0.is_success());
    assert_eq!(node.get("/v1/repos/demo").await.1, before);
    node.stop().await;
}

#[tokio::test]
async fn reuse_and_rootless_docker_stay_off() {
    let team = Team::start("{on: push, jobs: {test: {runs-on: linux, steps: [run: 'true']}}}", |_| {}).await;
    let both = async |name: &str| {
        let (_, repo) = team.node.get(&format!("/v1/repos/{name}")).await;
        json!([repo["reuse_setup"], repo["rootless_docker"]])
    };
    assert_eq!(both("team/demo").await, json!([true, "trusted"]));

    team.set("repo add team/demo --reuse-setup false --rootless-docker off").await;
    team.set("repo add team/demo --job-statuses true").await;
    team.register("team/demo", json!({ "clone_url": team.url("team/moved"), "replace": true })).await;
    assert_eq!(both("team/demo").await, json!([false, "off"]), "another URL must not turn them on again");

    team.register("team/plain", json!({ "docker": false })).await;
    assert_eq!(both("team/plain").await, json!([true, "off"]));
    team.node.stop().await;
}
