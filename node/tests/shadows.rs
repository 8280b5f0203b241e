//! A run in shadow counts for nothing but its comparison.

use serde_json::{Value, json};

use crate::github_support::{FILE, OnGitHub};
use crate::project_support::assert_has;
use crate::web::Browser;

const PASSES: &str = "runs-on: linux, steps: [run: 'true']";

async fn start(workflow: &str, other: Option<&str>) -> OnGitHub {
    let world = OnGitHub::connect(workflow).await;
    if let Some(text) = other {
        let commit = world.git.commit(".github/workflows/other.yml", text).unwrap();
        world.forge.set_head(world.id, "main", &commit).unwrap();
    }
    assert_eq!(world.troupe("migrate acme/app --shadow --with-secrets").await.code, 0);
    world
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_behind_a_skipped_deployment_are_skipped() {
    let workflow = format!(
        "on: push
jobs:
  stage: {{ uses: ./.github/workflows/other.yml }}
  publish: {{ needs: stage, {PASSES} }}
  announce: {{ needs: publish, if: '!failure() && !cancelled()', {PASSES} }}"
    );
    let called = format!(
        "on: workflow_call
jobs:
  build: {{ {PASSES} }}
  deploy: {{ needs: build, environment: production, {PASSES} }}"
    );
    let world = start(&workflow, Some(&called)).await;
    world.push("ada");
    let (run, _) = world.ended(1).await;
    assert_eq!(run["outcome"], "succeeded", "{run}");
    for name in ["publish", "announce"] {
        let job = run["jobs"].as_array().unwrap().iter().find(|job| job["name"] == name).unwrap();
        assert_eq!(job["outcome"], "skipped", "{job}");
    }
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_runs_in_shadow() {
    let jobs = format!("jobs: {{ test: {{ {PASSES} }} }}");
    let follower = format!("on: {{ workflow_run: {{ workflows: [build], types: [completed] }} }}\n{jobs}");
    let world = start(&format!("name: build\non: push\n{jobs}"), Some(&follower)).await;
    world.push("ada");
    let (run, _) = world.ended(2).await;
    assert_eq!(
        json!([run["event"], run["shadow"], run["outcome"]]),
        json!(["workflow_run", true, "succeeded"])
    );
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn result_reaches_no_badge_stable_url_or_trusted_statement() {
    let workflow = "on: push
jobs:
  build:
    runs-on: linux
    steps: [run: echo built >app, { uses: actions/upload-artifact@v4, with: { name: dist, path: app } }]";
    let world = start(workflow, None).await;
    world.push("ada");
    let (run, log) = world.ended(1).await;
    assert_eq!(run["outcome"], "succeeded", "{log}");
    let id = run["id"].as_str().unwrap();
    world.node.until_state("the artifact is signed", |state| state.unsigned.is_empty()).await;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().display();
    for (file, command) in [("key", "key".to_owned()), ("dist.intoto.jsonl", format!("get {id} --name dist"))]
    {
        std::fs::write(folder.path().join(file), world.troupe(&format!("provenance {command}")).await.text())
            .unwrap();
    }
    assert_eq!(world.troupe(&format!("artifacts {id} --name dist --download {path}")).await.code, 0);
    let verify = format!("verify {path}/dist --key {path}/key --repo acme/app --ref main");
    assert_ne!(world.troupe(&verify).await.code, 0);
    assert_eq!(world.troupe(&format!("{verify} --allow-untrusted")).await.code, 0);
    assert_has(&world.troupe(&format!("run show {id}")).await.text(), &["shadow"]);

    let browser = Browser::with_token(&world.node, &world.node.token).await;
    assert_has(&browser.page("/runs").await, &["push in shadow"]);
    let counts_nowhere = async || {
        assert_has(&browser.page("/badges/acme/app.svg").await, &["no runs"]);
        assert_eq!(world.node.get("/v1/latest/acme/app/ci.yml?name=dist&path=app").await.0, 404);
    };
    counts_nowhere().await;
    world.node.archive_runs().await;
    counts_nowhere().await;
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn caches_runs_and_artifacts_reach_later_shadows_but_no_real_run() {
    let workflow = r#"on: push
jobs:
  build:
    runs-on: linux
    steps:
      - { id: cache, uses: actions/cache@v4, with: { key: same, path: app } }
      - if: vars.FIRST
        id: download
        continue-on-error: true
        uses: actions/download-artifact@v4
        with: { name: dist, path: first, run-id: '${{ vars.FIRST }}', github-token: '${{ github.token }}' }
      - run: |
          echo built >app
          runs=$(curl --silent "$GITHUB_API_URL/repos/acme/app/actions/runs" | jq .total_count)
          echo "runs=$runs hit=${{ steps.cache.outputs.cache-hit == 'true' }} download=${{ steps.download.outcome }}"
      - { uses: actions/upload-artifact@v4, with: { name: dist, path: app } }"#;
    let world = start(workflow, None).await;
    world.push("ada");
    let (first, _) = world.ended(1).await;
    let (status, _) =
        world.node.put("/v1/repos/acme/app/variables/FIRST", json!({ "value": first["id"] })).await;
    assert!(status.is_success());
    world.push("ada");
    assert_has(&world.ended(2).await.1, &["runs=2 hit=true download=success"]);
    assert_eq!(world.troupe("migrate acme/app --apply").await.code, 0);
    world.push("ada");
    assert_has(&world.ended(3).await.1, &["runs=1 hit=false download=failure"]);
    assert_eq!(world.troupe(&format!("run rerun {}", first["id"].as_str().unwrap())).await.code, 0);
    let rerun = world.node.run_until(|run| run["rerun_of"] == first["id"]).await;
    assert_eq!(rerun["shadow"], true);
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_work_is_not_compared() {
    let deploys = format!("on: push\njobs: {{ deploy: {{ environment: production, {PASSES} }} }}");
    let world = start(&format!("on: push\njobs: {{ test: {{ {PASSES} }} }}"), Some(&deploys)).await;
    let (commit, _) = world.push("ada");
    world.ended(1).await;
    world.ended(2).await;
    let of_forge = [FILE, ".github/workflows/other.yml"].map(|path| {
        json!({
            "path": path, "run_number": 1, "event": "push", "head_sha": commit, "conclusion": "success",
            "run_started_at": "2026-01-01T10:00:00Z", "updated_at": "2026-01-01T10:03:20Z",
            "html_url": "https://github.example/runs/1",
        })
    });
    world.forge.change_repo(world.id, |repo| repo.actions.runs.extend(of_forge)).unwrap();
    let plan: Value = serde_json::from_str(&world.troupe("migrate acme/app --json").await.text()).unwrap();
    let rows = plan["items"][0]["comparison"].as_array().unwrap();
    let counts = Vec::from_iter(rows.iter().map(|row| json!([row["runs"], row["not_compared"]])));
    assert_eq!(counts, [json!([1, 0]), json!([0, 1])]);
    assert_has(&world.troupe("migrate acme/app").await.text(), &["3m20s"]);
    world.node.stop().await;
}
