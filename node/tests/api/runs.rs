//! Filters of runs, partial reruns, and the workflows of a repository.

use fixtures::GitServer;
use serde_json::{Value, json};

use super::events::Stream;
use crate::openapi_support::Description;
use crate::support::{Alone, SECRET};

const WORKFLOW: &str = "
name: Prüfung
on:
  push:
  schedule: [{ cron: '0 3 29 2 *' }]
  workflow_dispatch:
    inputs:
      level: { type: choice, options: [low, high], default: low, description: How much }
jobs:
  build:
    runs-on: linux
    steps:
      - run: printf built >app
      - { uses: actions/upload-artifact@v4, with: { name: app, path: app } }
  test:
    runs-on: linux
    needs: build
    steps: [{ run: 'false' }]
";

/// Pushes the workflow to the repository `demo`, and returns the id of its run.
pub(super) async fn push(node: &Alone, server: &GitServer) -> String {
    node.put("/v1/repos/demo", json!({ "clone_url": server.url(), "webhook_secret": SECRET })).await;
    let head = server.head().unwrap();
    let push = json!({
        "ref": "refs/heads/main", "after": head, "sender": { "login": "Ann" },
        "repository": { "full_name": "demo", "default_branch": "main" },
        "head_commit": { "id": head, "message": "Fix the Parser" },
    });
    node.runs_of(&node.event("push", &head, &push).await.1["delivery"]).await.remove(0)
}

/// The ids of all runs that pass the filters, read in pages of one.
async fn listed(node: &Alone, query: &str) -> Vec<String> {
    let mut ids = Vec::new();
    let mut cursor = String::new();
    loop {
        let (status, page) = node.get(&format!("/v1/runs?limit=1&{query}{cursor}")).await;
        assert_eq!(status, 200, "{query}: {page}");
        ids.extend(page["items"][0]["id"].as_str().map(str::to_owned));
        let Some(next) = page["next"].as_str() else { return ids };
        cursor = format!("&cursor={next}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_and_events_are_filtered() {
    let node = Alone::start().await;
    let server = GitServer::start(WORKFLOW).unwrap();
    let (_, made) = node.post("/v1/tokens", json!({ "name": "Deploy Bot", "right": "submit" })).await;
    let submit = node.http.post(node.url("/v1/runs")).bearer_auth(made["token"].as_str().unwrap());
    let made: Value = submit.json(&json!({ "script": "true" })).send().await.unwrap().json().await.unwrap();
    let ad_hoc = made["id"].as_str().unwrap();
    let pushed = &*push(&node, &server).await;
    let commit = server.head().unwrap()[..7].to_uppercase();
    let id = ad_hoc[..20].to_lowercase();
    for (queries, expected) in [
        (
            "branch=main branch=refs/heads/main event=push sender=ann sender=@Ann repo=demo&number=1",
            &[pushed][..],
        ),
        (
            "workflow=PRÜFUNG workflow=ci.yml workflow=.github/workflows/ci.yml search=+parser+FIX+main",
            &[pushed],
        ),
        (&format!("commit={commit} search={commit} id={pushed}"), &[pushed]),
        (&format!("sender=deploy+bot sender=token:Deploy+Bot event=ad_hoc id={id}"), &[ad_hoc]),
        ("number=1 id=0 branch=&search=&commit=&id=&sender=&workflow=", &[pushed, ad_hoc]),
        ("branch=mai search=parser+lexer search=heads number=2 id=8 id=0U sender=ann&event=ad_hoc", &[]),
    ] {
        for query in queries.split(' ') {
            assert_eq!(listed(&node, query).await, expected, "{query}");
        }
    }
    let events = Stream::open(&node, "after=0-0&repo=demo").await.until("job.queued").await;
    assert!(events.iter().all(|event| event["run"] == pushed && event["repo"] == "demo"), "{events:?}");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repository_shows_its_workflows_and_keeps_public_badges() {
    let node = Alone::start().await;
    let server = GitServer::start(WORKFLOW).unwrap();
    let repo = json!({ "clone_url": server.url(), "webhook_secret": SECRET, "public_badges": true });
    node.put("/v1/repos/demo", repo).await;
    push(&node, &server).await;
    let (_, repo) = node.get("/v1/repos/demo").await;
    assert_eq!(repo["public_badges"], true);
    let page = Description::of(&node).await.call(&node, "GET", "/v1/repos/demo/workflows", None).await.body;
    let workflow = &page["items"][0];
    assert!(workflow["name"] == "Prüfung" && workflow["dispatch"] == true, "{page}");
    assert_eq!(workflow["inputs"][0]["options"], json!(["low", "high"]));
    let next = workflow["schedules"][0]["next_at"].as_i64().unwrap();
    assert!(
        chrono::DateTime::from_timestamp_millis(next).unwrap().to_string().ends_with("02-29 03:00:00 UTC")
    );

    node.add_repo("acme/workflows").await;
    assert_eq!(node.get("/v1/repos/acme/workflows").await.1["public_badges"], false);
    assert_eq!(node.get("/v1/repos/acme/workflows/workflows").await.1["items"], json!([]));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partial_rerun_takes_over_jobs_with_their_artifacts() {
    let node = Alone::with(|config| config.node.slots = 1).await;
    let server = GitServer::start(WORKFLOW).unwrap();
    let description = Description::of(&node).await;
    let call = async |method, path: String| description.call(&node, method, &path, None).await;
    let first = push(&node, &server).await;
    node.run_until(|run| run["outcome"].is_string()).await;
    let rerun = async |query: &str| call("POST", format!("/v1/runs/{first}/rerun?{query}")).await;

    let second = rerun("jobs=failed").await.body["id"].as_str().unwrap().to_owned();
    let run = node.run_until(|run| run["outcome"].is_string()).await;
    let build = &run["jobs"][0];
    let test = &run["jobs"][1];
    assert!(build["reused_from"] == format!("{first}.0") && build["outcome"] == "succeeded", "{run:#}");
    assert!(
        test["reused_from"].is_null() && test["outcome"] == "failed" && test["needs"] == json!(["build"]),
        "{run:#}"
    );
    assert_eq!(listed(&node, &format!("sender={}", run["rerun_by"].as_str().unwrap())).await, [&*second]);
    let artifacts = call("GET", format!("/v1/runs/{second}/artifacts")).await.body;
    let attempt = artifacts["items"][0]["attempt"].as_str().unwrap();
    assert_eq!(call("GET", format!("/v1/attempts/{attempt}/artifacts/app?name=app")).await.text, "built");

    assert_eq!(rerun(&format!("job={second}.1")).await.is(), (400, "invalid"));
    assert_eq!(rerun(&format!("job={first}.1&jobs=failed")).await.is(), (400, "invalid"));
    assert_eq!(rerun(&format!("job={first}.9")).await.is(), (404, "not_found"));
    assert_eq!(rerun(&format!("job={first}.1")).await.status, 201);
    let run = node.run_until(|run| run["outcome"].is_string()).await;
    assert!(run["number"] == 3 && run["jobs"][0]["reused_from"] == build["reused_from"], "{run:#}");
    node.stop().await;
}
