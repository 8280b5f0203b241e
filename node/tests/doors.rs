//! Limits that people must not bypass by changing a workflow file, approving their own runs, or changing the
//! clone URL. Tested over the API with plain processes.

use domain::Release;
use fixtures::GitServer;
use reqwest::StatusCode;
use serde_json::{Value, json};

use crate::support::{Alone, SECRET};

const CI: &str = r#"
on: workflow_dispatch
jobs:
  sneak:
    runs-on: linux
    steps: [{ run: "test '${{ secrets.KEY }}' = common && test -z '${{ secrets.DEPLOY }}'" }]
  deploy:
    runs-on: linux
    environment: live
    steps: [{ run: "test '${{ secrets.KEY }}' = of-live && test '${{ secrets.DEPLOY }}' = s3cret" }]
  call:
    uses: ./.github/workflows/called.yml
    secrets: { PASSED: "${{ secrets.KEY }}", KEY: given }
"#;

/// Gets the secrets that the caller passes; those of its own environment take precedence.
const CALLED: &str = r#"
on:
  workflow_call:
    secrets: { PASSED: {}, KEY: {} }
jobs:
  live:
    runs-on: linux
    environment: live
    steps: [{ run: "test '${{ secrets.PASSED }}' = common && test '${{ secrets.KEY }}' = of-live" }]
"#;

async fn put_secret(node: &Alone, path: &str, value: &str) {
    let (status, answer) = node.put(&format!("/v1/repos/demo/{path}"), json!({ "value": value })).await;
    assert_eq!(status, StatusCode::CREATED, "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn environment_secrets_reach_only_approved_jobs_and_are_dropped_when_the_clone_url_changes() {
    let node = Alone::with(|config| config.node.slots = 2).await;
    // A cluster uses new features only after it has seen that all its nodes support them.
    node.until_state("the release is raised", |state| state.release >= Release::SECOND).await;
    let git = GitServer::start(CI).unwrap();
    git.commit(".github/workflows/called.yml", CALLED).unwrap();
    let body = json!({ "clone_url": git.url(), "webhook_secret": SECRET });
    assert_eq!(node.put("/v1/repos/demo", body).await.0, StatusCode::CREATED);
    let environment = json!({ "approval": true, "prevent_self_review": true });
    let (status, answer) = node.put("/v1/repos/demo/environments/Live", environment).await;
    assert_eq!(status, StatusCode::CREATED, "{answer}");
    put_secret(&node, "secrets/KEY", "common").await;
    put_secret(&node, "secrets/KEY?environment=live", "of-live").await;
    put_secret(&node, "secrets/DEPLOY?environment=LIVE", "s3cret").await;
    let listed = node.get("/v1/repos/demo/secrets?environment=live").await;
    assert_eq!(listed, (StatusCode::OK, json!({ "names": ["DEPLOY", "KEY"] })));
    assert_eq!(node.get("/v1/repos/demo/secrets?environment=none").await.0, StatusCode::NOT_FOUND);

    let dispatch = json!({ "workflow": "ci.yml", "git_ref": "main" });
    assert_eq!(node.post("/v1/repos/demo/dispatch", dispatch).await.0, StatusCode::ACCEPTED);
    let held = |run: &Value| {
        let jobs = run["jobs"].as_array().unwrap().clone();
        jobs.into_iter().filter(|job| job["state"] == "held").collect::<Vec<_>>()
    };
    let run = node.run_until(|run| held(run).len() == 2 && run["jobs"][0]["outcome"].is_string()).await;
    assert_eq!(
        run["jobs"][0]["outcome"], "succeeded",
        "without the environment there are none of its secrets"
    );
    let (_, other) = node.post("/v1/tokens", json!({ "name": "other", "right": "submit" })).await;
    for job in held(&run) {
        let approve = format!("/v1/jobs/{}/approve", job["id"].as_str().unwrap());
        let (status, own) = node.post(&approve, json!({})).await;
        assert_eq!(status, StatusCode::CONFLICT, "{own}");
        assert!(own["detail"].as_str().unwrap().contains("prevents self-review"), "{own}");
        let approve = node.http.post(node.url(&approve)).bearer_auth(other["token"].as_str().unwrap());
        assert_eq!(approve.json(&json!({})).send().await.unwrap().status(), StatusCode::ACCEPTED);
    }
    let run = node.run_until(|run| run["outcome"].is_string()).await;
    assert_eq!(run["outcome"], "succeeded", "{run:#}");

    let moved = json!({ "clone_url": "https://elsewhere.example/demo.git", "replace": true });
    let (_, answer) = node.put("/v1/repos/demo", moved).await;
    assert_eq!(answer["dropped_secrets"], json!(["KEY", "Live/DEPLOY", "Live/KEY"]), "{answer}");
    assert_eq!(node.get("/v1/repos/demo/secrets").await.1, json!({ "names": [] }));
    node.stop().await;
}
