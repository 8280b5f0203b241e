//! Deliveries that would exhaust a node or never end: rows 8 and 16 of docs/internals/bad-input.md.

use fixtures::GitServer;
use reqwest::StatusCode;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::cli_support::troupe;
use crate::support::{Alone, SECRET, sign};

const JOBS: &str = "jobs: {a: {runs-on: linux, steps: [{run: 'true'}]}}";

async fn register(node: &Alone, name: &str, git: &GitServer) {
    let body = json!({ "clone_url": git.url(), "webhook_secret": SECRET });
    assert_eq!(node.put(&format!("/v1/repos/{name}"), body).await.0, StatusCode::CREATED);
}

/// Returns the id of the delivery.
async fn push(node: &Alone, git: &GitServer, branch: &str) -> Value {
    let body = json!({ "ref": format!("refs/heads/{branch}"), "after": git.head().unwrap() });
    let (status, answer) = node.event("push", &format!("{branch}-{}", body["after"]), &body).await;
    assert_eq!(status, StatusCode::ACCEPTED, "{answer}");
    answer["delivery"].clone()
}

/// Waits for the runs of a delivery, and returns their errors. A run without one has an empty text.
async fn errors(node: &Alone, delivery: &Value) -> Vec<String> {
    let mut errors = Vec::new();
    for run in node.runs_of(delivery).await {
        let (_, run) = node.get(&format!("/v1/runs/{run}")).await;
        errors.push(run["error"].as_str().unwrap_or_default().to_owned());
    }
    errors
}

#[tokio::test(flavor = "multi_thread")]
async fn aliases_of_a_long_text_fail_their_own_run() {
    let node = Alone::start().await;
    let git = GitServer::start(&format!("on: push\n{JOBS}")).unwrap();
    register(&node, "demo", &git).await;
    let aliases: String = (0..8000).map(|n| format!("  B{n}: *t\n")).collect();
    let workflow = format!("on: push\nenv:\n  A: &t {}\n{aliases}{JOBS}", "x".repeat(900_000));
    git.commit(".github/workflows/long.yml", &workflow).unwrap();
    let found = errors(&node, &push(&node, &git, "main").await).await;
    let [good, bad] = &found[..] else { panic!("{found:?}") };
    assert_eq!(good, "");
    assert!(bad.contains("long.yml:5:7: the file has more than 2 MiB of text"), "{bad}");

    // Git stores them as one object.
    for n in 0..8 {
        git.commit(&format!(".github/workflows/long{n}.yml"), &workflow).unwrap();
    }
    let found = errors(&node, &push(&node, &git, "main").await).await;
    assert!(matches!(&found[..], [one] if one.contains("together, the limit is 8388608")), "{found:?}");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn webhook_with_a_huge_list_starts_a_run_with_a_warning() {
    let node = Alone::with(|config| config.http.max_hook_bytes = 25 << 20);
    let node = node.await;
    let git = GitServer::start(&format!("on: push\n{JOBS}")).unwrap();
    register(&node, "demo", &git).await;
    let commit = git.head().unwrap();
    let list = r#"{"a":0},"#.repeat(500_000);
    let body = format!(r#"{{"ref":"refs/heads/main","after":"{commit}","extra":[{list}0]}}"#);
    let answer = node.hook("demo", &body, "d-1", "push", Some(&sign(SECRET, &body))).await;
    assert_eq!(answer.status(), StatusCode::ACCEPTED);
    let run = node.run_until(|_| true).await;
    assert!(run["warnings"][0].as_str().unwrap().ends_with("extra (500001)"), "{run}");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_server_of_an_action_delays_no_other_delivery() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let source = format!("http://{}", silent.local_addr().unwrap());
    let node = Alone::with(|config| config.actions.source = source).await;
    let git = GitServer::start(&format!("on: push\n{JOBS}").replace("run: 'true'", "uses: a/b@v1")).unwrap();
    register(&node, "demo", &git).await;
    // More than a node has children for.
    let mut stuck = Vec::new();
    let mut connections = Vec::new();
    for n in 0..5 {
        let workflow = format!("on: push\n{JOBS}").replace("run: 'true'", &format!("uses: a/b{n}@v1"));
        git.commit(".github/workflows/ci.yml", &workflow).unwrap();
        fixtures::git(&git.repo(), &["branch", &format!("b{n}")]).unwrap();
        stuck.push(push(&node, &git, &format!("b{n}")).await);
        connections.push(silent.accept().await.unwrap());
    }
    git.commit(".github/workflows/ci.yml", &format!("on: push\n{JOBS}")).unwrap();
    assert_eq!(errors(&node, &push(&node, &git, "main").await).await, [""]);

    // A child that is started again gets the answer for which the first one did not wait.
    drop((silent, connections));
    let path = format!("/v1/deliveries/{}", stuck[0].as_str().unwrap());
    node.get_until(&path, "names the action", |seen| seen["reason"].as_str().unwrap().contains("a/b0")).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_delivery_is_listed_and_can_be_cancelled() {
    let node = Alone::start().await;
    let mut git = GitServer::start(&format!("on: push\n{JOBS}")).unwrap();
    register(&node, "demo", &git).await;
    register(&node, "other", &git).await;
    let built = push(&node, &git, "main").await;
    node.runs_of(&built).await;
    git.commit("file", "text").unwrap();
    git.stop().unwrap();
    let waiting = push(&node, &git, "main").await;
    let built = built.as_str().unwrap();
    let waiting = waiting.as_str().unwrap();

    let (_, token) = node.post("/v1/tokens", json!({ "name": "ann", "right": "submit" })).await;
    let addr = node.url("");
    let token = token["token"].as_str().unwrap();
    let delivery = async |args: &[&str]| troupe(&[&addr], token, &[&["delivery"], args].concat()).await;
    let listed = async |args: &[&str]| -> Vec<Value> {
        let list = delivery(&[&["--json"], args].concat()).await.json();
        list["items"].as_array().unwrap().iter().map(|one| one["id"].clone()).collect()
    };
    assert_eq!(listed(&[]).await, [waiting, built]);
    assert_eq!(listed(&["list", "--waiting", "--repo", "demo"]).await, [waiting]);
    assert_eq!(listed(&["list", "--repo", "other"]).await, [""; 0]);
    let (_, second) = node.get(&format!("/v1/deliveries?cursor={waiting}")).await;
    assert_eq!((&second["items"][0]["id"], &second["items"][0]["repo"]), (&json!(built), &json!("demo")));
    let table = delivery(&["list"]).await.text();
    assert!(table.contains(waiting) && table.contains("refs/heads/main"), "{table}");

    assert_eq!(delivery(&[waiting, "list"]).await.code, 2);
    assert_eq!(node.post(&format!("/v1/deliveries/{built}/cancel"), json!({})).await.0, StatusCode::CONFLICT);
    for _ in 0..2 {
        assert_eq!(delivery(&["cancel", waiting, "--json"]).await.json(), json!({ "cancelled": waiting }));
    }
    let shown = delivery(&[waiting, "--json"]).await.json();
    assert_eq!((&shown["state"], &shown["runs"]), (&json!("expanded"), &json!([])));
    assert!(shown["reason"].as_str().unwrap().starts_with("cancelled by token:"), "{shown}");
    assert_eq!(listed(&["list", "--waiting"]).await, [""; 0]);
    node.stop().await;
}
