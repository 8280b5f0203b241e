//! A maintainer deletes a run, a log or an artifact that shows a password.

use serde_json::{Value, json};

use crate::project_support::{Project, assert_has, id};
use crate::teams_support::call;
use crate::web::Browser;

/// The file itself does not have it.
const LEAK: &str = "7777-leak";
const WORKFLOW: &str = r#"on: push
jobs:
  leaks:
    runs-on: linux
    steps:
      - run: |
          leak=$((1111 * 7))-leak
          echo "password=$leak" | tee out.txt "$GITHUB_STEP_SUMMARY"
          echo "::warning::$leak"
      - uses: actions/upload-artifact@v4
        with: {name: out, path: out.txt}
  fails:
    runs-on: linux
    steps: [run: echo harmless; exit 1]
"#;

/// Returns the first run, and a rerun that has reused the leaking job.
async fn run_and_rerun() -> (Project, [String; 2]) {
    let project = Project::start(WORKFLOW).await;
    let first = id(&project.push("a", "").await).to_owned();
    let (_, rerun) = project.node.post(&format!("/v1/runs/{first}/rerun?jobs=failed"), Value::Null).await;
    project.finished(id(&rerun)).await;
    (project, [first, id(&rerun).to_owned()])
}

/// Returns which of a run's answers show the password.
async fn leaks(project: &Project, run: &str) -> Vec<&'static str> {
    let mut found = Vec::new();
    for (name, path) in [
        ("log", format!("/attempts/{run}.0/1/log")),
        ("job", format!("/jobs/{run}.0")),
        ("run", format!("/runs/{run}")),
        ("artifact", format!("/attempts/{run}.0/1/artifacts/out.txt?name=out")),
    ] {
        let api = project.node.authorized(reqwest::Method::GET, &format!("/v1{path}")).send().await.unwrap();
        if (api.text().await.unwrap() + &project.page(&path).await).contains(LEAK) {
            found.push(name);
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn log_and_artifact_are_deleted_with_their_excerpts_and_reused_copies() {
    let (project, [first, rerun]) = run_and_rerun().await;
    assert_eq!(leaks(&project, &rerun).await, ["log", "job", "run", "artifact"]);

    let deleted = project.troupe(&["run", "delete", &format!("{rerun}/leaks"), "--logs"]).await;
    assert_eq!(deleted.text(), "deleted 2 logs\n", "{}", deleted.stderr);
    for run in [&first, &rerun] {
        assert_eq!(leaks(&project, run).await, ["artifact"]);
    }
    assert_has(&project.page(&format!("/jobs/{first}.0")).await, &["has deleted this log"]);
    assert_has(&project.troupe(&["logs", &format!("{first}.0")]).await.stderr, &["has deleted the log"]);
    assert_has(&project.troupe(&["logs", &format!("{first}.1")]).await.text(), &["harmless"]);

    assert_eq!(project.troupe(&["artifact", "remove", &first, "other"]).await.code, 3);
    assert_eq!(project.troupe(&["artifact", "remove", &first, "out"]).await.code, 0);
    for run in [&first, &rerun] {
        assert!(leaks(&project, run).await.is_empty());
    }
    // Only the two logs of the other job are still in use, so nodes remove all other blobs.
    assert_eq!(
        project.node.store().state().used_blobs().filter(|blob| !is_statement(&project, *blob)).count(),
        2
    );
    assert_has(&project.troupe(&["audit"]).await.text(), &["log.delete", "artifact.delete"]);
    project.node.stop().await;
}

fn is_statement(project: &Project, blob: domain::Blob) -> bool {
    project.node.store().state().statement_segments.iter().any(|(_, segment)| segment.blob == blob)
}

#[tokio::test(flavor = "multi_thread")]
async fn run_is_deleted_with_its_reruns_by_a_maintainer_only() {
    let (project, [first, rerun]) = run_and_rerun().await;
    let (_, made) = project.node.post("/v1/tokens", json!({ "name": "developer", "right": "submit" })).await;
    let developer = made["token"].as_str().unwrap();
    let delete = format!("/runs/{first}/delete");
    assert_eq!(call(&project.node, developer, &format!("DELETE /v1/runs/{first}"), Value::Null).await.0, 403);
    assert!(
        !Browser::with_token(&project.node, developer)
            .await
            .page(&format!("/runs/{first}"))
            .await
            .contains(&delete)
    );
    assert_eq!(project.troupe(&["run", "delete", &format!("{first}/leaks")]).await.code, 2);

    let maintainer = Browser::with_token(&project.node, &project.node.token).await;
    assert_has(&maintainer.page(&delete).await, &["Delete build 1 of demo / ci.yml?", "build 1 (attempt 2)"]);
    maintainer.submit(&delete, "").await;
    for run in [&first, &rerun] {
        assert_eq!(project.node.get(&format!("/v1/runs/{run}")).await.0, 404);
    }
    assert_has(&project.troupe(&["audit"]).await.text(), &[&format!("{first} {rerun}"), "run.delete"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ad_hoc_run_is_deleted_with_its_reruns() {
    let project = Project::start("on: push\njobs: {}").await;
    let first =
        project.finished(id(&project.node.post("/v1/runs", json!({ "script": "true" })).await.1)).await;
    let (_, rerun) = project.node.post(&format!("/v1/runs/{}/rerun", id(&first)), Value::Null).await;
    project.finished(id(&rerun)).await;
    assert_eq!(project.troupe(&["run", "delete", id(&rerun)]).await.text(), "deleted 2 runs\n");
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn running_job_keeps_its_run_and_its_log() {
    let project = Project::start("on: push\njobs: {a: {runs-on: linux, steps: [run: sleep 600]}}").await;
    let commit = project.git.head().unwrap();
    project.node.event("push", "1", &json!({ "ref": "refs/heads/main", "after": commit })).await;
    let run = project.node.run_until(|run| run["jobs"][0]["state"] == "running").await;
    for part in ["", "/logs", "/artifacts"] {
        let (status, answer) = project.node.delete(&format!("/v1/runs/{}{part}", id(&run))).await;
        assert_eq!(status, 409, "{part}: {answer}");
    }
    project.troupe(&["run", "cancel", id(&run)]).await;
    project.finished(id(&run)).await;
    assert_eq!(project.troupe(&["run", "delete", id(&run)]).await.text(), "deleted 1 run\n");
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn statement_goes_with_its_run_and_the_others_stay() {
    let project = Project::start(WORKFLOW).await;
    let status = async |run: &Value| {
        let path = format!("/v1/attempts/{}.0/1/provenance?name=out", id(run));
        project.node.authorized(reqwest::Method::GET, &path).send().await.unwrap().status().as_u16()
    };
    let runs = [project.push("a", "").await, project.push("b", "").await, project.push("c", "").await];
    project.node.until_state("all are signed", |state| state.unsigned.is_empty()).await;
    assert_eq!(status(&runs[0]).await, 200);
    assert_eq!(project.troupe(&["run", "delete", id(&runs[0])]).await.code, 0);
    assert_eq!(project.troupe(&["artifact", "remove", id(&runs[1]), "out"]).await.code, 0);
    let statuses = async || [status(&runs[0]).await, status(&runs[1]).await, status(&runs[2]).await];
    assert_eq!(statuses().await, [404, 404, 200]);
    project.node.until_state("the statements are erased", |state| state.deleted_statements.is_empty()).await;
    assert_eq!(statuses().await, [404, 404, 200]);
    project.node.stop().await;
}
