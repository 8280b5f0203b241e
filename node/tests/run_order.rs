//! The order of runs on a real node, from webhooks to commands and pages.

use serde_json::json;

use crate::openapi_support::Description;
use crate::project_support::{Project, assert_has};
use crate::web::Browser;

/// No node has the label, so all jobs stay in the queue.
const WORKFLOW: &str = "
on: [push, pull_request]
jobs:
  big:
    if: github.event_name == 'push'
    runs-on: mac
    strategy: { matrix: { n: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10] } }
    steps: [run: echo big]
  test:
    runs-on: mac
    strategy: { matrix: { shard: [1, 2, 3, 4] } }
    steps: [uses: actions/checkout@v4, run: echo small]
";

/// Adds a commit to the pull request, and returns its run.
async fn push_to_pull_request(project: &Project, base: &str, action: &str, text: &str) -> String {
    let git = |words: &[&str]| fixtures::git(&project.git.repo(), words).unwrap();
    git(&["checkout", "-q", "topic"]);
    let commit = project.git.commit("file", text).unwrap();
    git(&["update-ref", "refs/pull/1/head", &commit]);
    git(&["checkout", "-q", "main"]);
    let repo = json!({ "id": 1, "full_name": "team/demo" });
    let body = json!({ "action": action, "number": 1, "pull_request": {
        "number": 1, "title": "A change", "state": "open",
        "head": { "ref": "topic", "sha": commit, "repo": repo },
        "base": { "ref": "main", "sha": base, "repo": repo },
    } });
    let (_, receipt) = project.node.event("pull_request", &commit, &body).await;
    project.node.runs_of(&receipt["delivery"]).await[0].clone()
}

async fn queued_runs(project: &Project) -> Vec<String> {
    let (_, queue) = project.node.get("/v1/queue?limit=50").await;
    let jobs = queue["next"].as_array().unwrap().iter().map(|turn| turn["job"]["id"].as_str().unwrap());
    let mut runs = Vec::from_iter(jobs.map(|id| id.split_once('.').unwrap().0.to_owned()));
    runs.dedup();
    runs
}

#[tokio::test(flavor = "multi_thread")]
async fn pull_request_passes_a_matrix_and_its_replaced_commit() {
    let project = Project::start(WORKFLOW).await;
    let node = &project.node;
    let base = project.git.commit("file", "base").unwrap();
    fixtures::git(&project.git.repo(), &["branch", "topic"]).unwrap();
    let (_, receipt) = node.event("push", &base, &json!({ "ref": "refs/heads/main", "after": base })).await;
    let matrix = node.runs_of(&receipt["delivery"]).await[0].clone();
    let old = push_to_pull_request(&project, &base, "opened", "one").await;
    let new = push_to_pull_request(&project, &base, "synchronize", "two").await;
    assert_eq!(queued_runs(&project).await, [&*new, &*matrix, &*old]);
    assert_has(&project.troupe(&["why", &old]).await.text(), &["(order: replaced)"]);
    assert_has(&project.page("/queue").await, &["(order: routine, takes turns, keeps order)"]);

    assert_has(&project.page(&format!("/runs/{matrix}")).await, &["Run next"]);
    assert_has(&project.troupe(&["run", "prioritize", &matrix]).await.text(), &["is moved forward"]);
    assert_eq!(queued_runs(&project).await, [&*matrix, &*new, &*old]);
    assert_has(&project.troupe(&["audit"]).await.text(), &["run.prioritize"]);
    let (_, queue) = node.get("/v1/queue?limit=50").await;
    let last_job = queue["next"].as_array().unwrap().last().unwrap()["job"]["id"].as_str().unwrap();
    assert_has(&project.troupe(&["why", last_job]).await.text(), &["replaced: "]);
    assert_eq!(project.troupe(&["run", "pause", &matrix]).await.code, 0);
    let held = project.troupe(&["run", "prioritize", &matrix]).await;
    assert_has(&held.stderr, &["still cannot start: its run is paused"]);
    assert_eq!(project.troupe(&["run", "resume", &matrix]).await.code, 0);

    let browser = Browser::with_token(node, &node.token).await;
    let fields = browser.fields("/settings/demo").await;
    assert_eq!(browser.post(&format!("/runs/{matrix}/prioritize"), &fields).await.status(), 303);
    browser.submit("/settings/demo?form=options&name=Runs", "cancel_replaced=on&enabled=on").await;
    // A request without the field keeps its value.
    assert_eq!(project.troupe(&["repo", "add", "demo", "--retry-flaky", "true"]).await.code, 0);
    let newest = push_to_pull_request(&project, &base, "synchronize", "three").await;
    assert_eq!(queued_runs(&project).await, [&*matrix, &*newest]);
    assert_eq!(project.finished(&new).await["outcome"], "cancelled");
    let path = format!("/v1/runs/{new}/prioritize");
    assert_eq!(Description::of(node).await.call(node, "POST", &path, None).await.is(), (409, "conflict"));

    project.troupe(&["repo", "add", "demo", "--cancel-replaced", "false"]).await;
    assert_eq!(node.get("/v1/repos/demo").await.1["cancel_replaced"], false);
    project.node.stop().await;
}
