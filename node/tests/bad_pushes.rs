//! Malicious pushes and pull requests, from the signed webhook to the job's output: rows 12, 13, 14 and 16 of
//! docs/internals/bad-input.md. What attackers write is only ever data, and a fork runs the workflow of the base
//! branch.

use std::path::Path;

use fixtures::{GitServer, git};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use crate::support::{Alone, SECRET};

/// Prints values from the event, one per line, and lists the working directory.
const TELLS: &str = "on: [push, pull_request]
run-name: ${{ github.event.pull_request.title || github.event.head_commit.message }}
jobs:
  tell:
    runs-on: linux
    env:
      MESSAGE: ${{ github.event.head_commit.message }}
      TITLE: ${{ github.event.pull_request.title }}
      KEY: ${{ secrets.KEY }}
    steps:
      - run: |
          printf '<%s>\\n' \"$GITHUB_REF\" \"$GITHUB_REF_NAME\" \"$GITHUB_HEAD_REF\" \"$GITHUB_ACTOR\" \"$MESSAGE\" \"$TITLE\" \"$KEY\"
          ls -A
";

async fn runner() -> Alone {
    Alone::with(|config| {
        config.node.slots = 1;
        config.http.max_body_bytes = 2 << 20;
        config.http.max_hook_bytes = 2 << 20;
    })
    .await
}

async fn register(node: &Alone, git: &GitServer) {
    let body = json!({ "clone_url": git.url(), "webhook_secret": SECRET });
    assert_eq!(node.put("/v1/repos/demo", body).await.0, StatusCode::CREATED);
    let secret = node.put("/v1/repos/demo/secrets/KEY", json!({ "value": "k3y" })).await;
    assert_eq!(secret.0, StatusCode::CREATED);
}

/// Sends an event and waits until the delivery is expanded; returns the ids of its runs.
async fn told(node: &Alone, event: &str, id: &str, body: &Value) -> Vec<String> {
    let (status, answer) = node.event(event, id, body).await;
    assert_eq!(status, StatusCode::ACCEPTED, "{answer}");
    node.runs_of(&answer["delivery"]).await
}

/// Waits until the run has succeeded; returns the output of its only job.
async fn output(node: &Alone, run: &str) -> String {
    let seen = node.finished(run).await;
    assert_eq!(seen["outcome"], "succeeded", "{seen:#}");
    let log = node.authorized(Method::GET, &format!("/v1/attempts/{run}.0/1/log")).send().await.unwrap();
    assert_eq!(log.status(), StatusCode::OK);
    log.text().await.unwrap()
}

/// The node runs jobs as plain processes, so it first warns that it cannot restrict this one.
async fn output_of_outsider(node: &Alone, run: &str) -> String {
    let log = output(node, run).await;
    let (warning, rest) = log.split_once('\n').unwrap();
    assert!(warning.contains("forks and outside events is not in force"), "{log}");
    rest.to_owned()
}

/// A branch and a message that create a file in `dir` if anything runs them as a command.
fn hostile(dir: &Path) -> (String, String) {
    let file = dir.join("pwned").display().to_string();
    // Branch names cannot contain spaces; messages can contain anything.
    let branch = format!("x';\"$(touch${{IFS}}{file})`touch${{IFS}}{file}`;${{{{github}}}}|&");
    let message = format!("$(touch {file}) `touch {file}` \"; touch {file} #' ${{{{ secrets.KEY }}}} %0A");
    (branch, message)
}

/// Commits to a new branch under another author's name.
fn commit(server: &GitServer, branch: &str, message: &str) -> String {
    let repo = server.repo();
    git(&repo, &["checkout", "-q", "-b", branch]).unwrap();
    let author = ["-c", "user.name=admin", "-c", "user.email=admin@example.com"];
    git(&repo, &[&author[..], &["commit", "-q", "--allow-empty", "-m", message]].concat()).unwrap();
    git(&repo, &["rev-parse", "HEAD"]).unwrap().trim().to_owned()
}

fn repository(name: &str) -> Value {
    json!({ "full_name": name, "default_branch": "main" })
}

/// Rows 12 and 14.
#[tokio::test(flavor = "multi_thread")]
async fn hostile_branch_and_message_stay_data_and_the_sender_comes_from_the_forge() {
    let node = runner().await;
    let server = GitServer::start(TELLS).unwrap();
    register(&node, &server).await;
    let dir = tempfile::Builder::new().prefix("hostile").tempdir().unwrap();
    let (branch, message) = hostile(dir.path());
    let lines = format!("{message}\n$(touch {}/pwned)\n", dir.path().display());
    let sha = commit(&server, &branch, &lines);
    let body = json!({
        "ref": format!("refs/heads/{branch}"), "before": "0".repeat(40), "after": sha, "repository": repository("demo"),
        "sender": { "login": "eve" }, "pusher": { "name": "eve" },
        "head_commit": { "id": sha, "message": lines, "author": { "name": "admin", "username": "admin" } },
    });
    let runs = told(&node, "push", "d-1", &body).await;
    let log = output(&node, &runs[0]).await;
    let wanted = [&format!("refs/heads/{branch}"), &branch, "", "eve", lines.as_str(), "", "***"];
    let wanted: String = wanted.iter().map(|text| format!("<{text}>\n")).collect();
    assert_eq!(log, wanted);
    let (_, run) = node.get(&format!("/v1/runs/{}", runs[0])).await;
    assert_eq!((&run["sender"], &run["title"]), (&json!("eve"), &json!(message)));
    assert!(!dir.path().join("pwned").exists(), "it was run");
    node.stop().await;
}

/// Rows 13 and 14.
#[tokio::test(flavor = "multi_thread")]
async fn fork_runs_the_base_workflow_after_approval_and_without_secrets() {
    let node = runner().await;
    let server = GitServer::start(TELLS).unwrap();
    register(&node, &server).await;
    let dir = tempfile::Builder::new().prefix("hostile").tempdir().unwrap();
    let (branch, first) = hostile(dir.path());
    let title = format!("{first}\n$(touch {}/pwned)", dir.path().display());
    let base = server.head().unwrap();
    commit(&server, "of-a-fork", "one");
    let stolen = TELLS.replace("printf", "echo stolen; printf");
    let head = server.commit(".github/workflows/ci.yml", &stolen).unwrap();
    server.commit(".github/workflows/more.yml", &stolen).unwrap();
    git(&server.repo(), &["update-ref", "refs/pull/7/head", &head]).unwrap();
    git(&server.repo(), &["checkout", "-q", "main"]).unwrap();
    let body = json!({ "action": "opened", "number": 7, "sender": { "login": "eve" }, "repository": repository("demo"),
        "pull_request": { "number": 7, "title": title, "user": { "login": "ann" }, "merged": false,
            "head": { "ref": branch, "sha": head, "repo": repository("eve/demo") },
            "base": { "ref": "main", "sha": base, "repo": repository("demo") } } });
    let runs = told(&node, "pull_request", "d-1", &body).await;
    assert_eq!(runs.len(), 1, "the workflows are the base's");
    let path = format!("/v1/runs/{}", runs[0]);
    let (_, held) = node.get(&path).await;
    assert_eq!(
        (&held["needs_approval"], &held["outcome"], &held["jobs"][0]["attempts"]),
        (&json!(true), &Value::Null, &json!(0))
    );
    assert_eq!(node.post(&format!("{path}/approve"), json!({})).await.0, StatusCode::ACCEPTED);
    let log = output_of_outsider(&node, &runs[0]).await;
    let wanted = ["refs/pull/7/merge", "7/merge", &branch, "eve", "", &title, ""];
    let wanted: String = wanted.iter().map(|text| format!("<{text}>\n")).collect();
    assert_eq!(log, wanted);
    assert!(!dir.path().join("pwned").exists(), "it was run");
    node.stop().await;
}

/// Row 13: a stranger can choose the target branch, and so an old workflow that trusts strangers.
#[tokio::test(flavor = "multi_thread")]
async fn a_pull_request_target_has_secrets_and_runs_nothing_that_a_stranger_chose() {
    let node = runner().await;
    let server = GitServer::start(&TELLS.replace("pull_request]", "pull_request_target]")).unwrap();
    register(&node, &server).await;
    let stolen =
        TELLS.replace("pull_request]", "pull_request_target]").replace("printf", "echo stolen; printf");
    let of_branch = |branch: &str| {
        git(&server.repo(), &["checkout", "-q", "-b", branch, "main"]).unwrap();
        server.commit(".github/workflows/ci.yml", &stolen).unwrap()
    };
    let old = of_branch("old");
    let head = of_branch("of-a-fork");
    git(&server.repo(), &["update-ref", "refs/pull/7/head", &head]).unwrap();
    git(&server.repo(), &["checkout", "-q", "main"]).unwrap();
    git(&server.repo(), &["branch", "-q", "-D", "of-a-fork"]).unwrap();
    let body = json!({ "action": "opened", "number": 7, "sender": { "login": "eve" }, "repository": repository("demo"),
        "pull_request": { "number": 7, "title": "T", "user": { "login": "eve" }, "merged": false,
            "head": { "ref": "topic", "sha": head, "repo": repository("eve/demo") },
            "base": { "ref": "old", "sha": old, "repo": repository("demo") } } });
    let (_, answer) = node.event("pull_request", "d-1", &body).await;
    assert_eq!(node.runs_of(&answer["delivery"]).await.len(), 0, "no workflow runs for pull_request");
    let runs = node.runs_of(&answer["more"][0]).await;
    let wanted = ["refs/heads/main", "main", "topic", "eve", "", "T", "***"];
    let wanted: String = wanted.iter().map(|text| format!("<{text}>\n")).collect();
    assert_eq!(output_of_outsider(&node, &runs[0]).await, wanted);
    let (_, run) = node.get(&format!("/v1/runs/{}", runs[0])).await;
    assert_eq!(
        (&run["event"], &run["commit"]),
        (&json!("pull_request_target"), &json!(server.head().unwrap()))
    );
    node.stop().await;
}

/// Row 16.
#[tokio::test(flavor = "multi_thread")]
async fn workflow_bombs_fail_only_their_own_runs() {
    let jobs = "jobs:\n  a:\n    runs-on: linux\n    steps:\n      - run: 'true'\n";
    let mut bomb = "on: push\nenv:\n  a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    for level in 1..12 {
        let before = vec![format!("*a{}", level - 1); 10].join(", ");
        bomb += &format!("  a{level}: &a{level} [{before}]\n");
    }
    let cases = [
        ("aliases", format!("{bomb}{jobs}")),
        ("circle", format!("on: push\nenv: &a\n  b: *a\n{jobs}")),
        ("twice", format!("on: push\n{jobs}{jobs}")),
        ("steps", format!("on: push\n{jobs}{}", "      - run: x\n".repeat(60_000))),
        ("large", format!("on: push\n# {}\n{jobs}", "x".repeat(10 << 20))),
        ("deep", format!("on: push\nenv: {}{}\n{jobs}", "[".repeat(100_000), "]".repeat(100_000))),
    ];
    let node = runner().await;
    let server = GitServer::start(TELLS).unwrap();
    register(&node, &server).await;
    let mut sha = String::new();
    for (name, text) in &cases {
        sha = server.commit(&format!(".github/workflows/{name}.yml"), text).unwrap();
    }
    let push = |sha: &str| {
        json!({ "ref": "refs/heads/main", "before": "0".repeat(40), "after": sha, "repository": repository("demo"),
            "sender": { "login": "eve" } })
    };
    let runs = told(&node, "push", "d-1", &push(&sha)).await;
    assert_eq!(runs.len(), cases.len() + 1, "the good one, too");
    let mut seen = std::collections::BTreeMap::new();
    for run in &runs {
        let (_, run) = node.get(&format!("/v1/runs/{run}")).await;
        seen.insert(run["path"].as_str().unwrap().to_owned(), run);
    }
    for (name, _) in &cases {
        let run = &seen[&format!(".github/workflows/{name}.yml")];
        assert_eq!(run["outcome"], "failed", "{name}: {run}");
        let error = run["error"].as_str().unwrap();
        assert!(
            (1..2000).contains(&error.len()) && error.contains(&format!("{name}.yml")),
            "{name}: {error}"
        );
    }
    let good = seen[".github/workflows/ci.yml"]["id"].as_str().unwrap();
    assert!(output(&node, good).await.contains("<refs/heads/main>"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_workflow_files_are_a_run_that_failed_and_the_next_push_runs() {
    let node = runner().await;
    let git = GitServer::start(TELLS).unwrap();
    register(&node, &git).await;
    let good = git.head().unwrap();
    let folder = git.repo().join(".github/workflows");
    for number in 0..100 {
        std::fs::write(folder.join(format!("more-{number}.yml")), TELLS).unwrap();
    }
    let bad = git.commit(".github/workflows/last.yml", TELLS).unwrap();
    let push = |commit: &str| {
        json!({ "ref": "refs/heads/main", "after": commit, "repository": { "full_name": "demo" },
            "sender": { "login": "ann" } })
    };
    let runs = told(&node, "push", "many", &push(&bad)).await;
    assert_eq!(runs.len(), 1);
    let (_, run) = node.get(&format!("/v1/runs/{}", runs[0])).await;
    let error = run["error"].as_str().unwrap();
    assert!(run["outcome"] == "failed" && error.contains("100"), "{run}");
    let runs = told(&node, "push", "good", &push(&good)).await;
    output(&node, &runs[0]).await;
    node.stop().await;
}
