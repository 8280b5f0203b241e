//! What builds cost, by month, repository and workflow.

use serde_json::json;

use crate::project_support::{Project, assert_has, id};

#[tokio::test(flavor = "multi_thread")]
async fn usage_counts_each_attempt_once_and_outlives_runs_and_repositories() {
    let workflow = "on: push\njobs:\n  a: {runs-on: linux, steps: [run: 'true']}\n  b: {runs-on: linux, steps: [run: 'false']}";
    let project = Project::start(workflow).await;
    let run = project.push("a", "").await;
    let (_, rerun) =
        project.node.post(&format!("/v1/runs/{}/rerun?jobs=failed", id(&run)), json!(null)).await;
    project.finished(id(&rerun)).await;
    assert_has(&project.page("/usage?repo=demo").await, &["Machine time", "/usage.csv?repo=demo"]);
    assert_eq!(project.troupe(&["run", "delete", id(&run)]).await.code, 0);
    assert_eq!(project.troupe(&["repo", "remove", "demo"]).await.code, 0);

    let usage = project.troupe(&["--json", "usage"]).await.json();
    let rows = usage["items"].as_array().unwrap();
    // The test may span the end of a month.
    assert_eq!(rows.iter().map(|row| row["attempts"].as_u64().unwrap()).sum::<u64>(), 3);
    let csv = project.troupe(&["usage", "--csv", "--month", rows[0]["month"].as_str().unwrap()]).await.text();
    assert_has(&csv, &["month,repo,workflow,attempts,", ",demo,.github/workflows/"]);
    assert_eq!(project.page("/usage.csv?month=1999").await.lines().count(), 1);
    assert_has(&project.troupe(&["usage", "--month", "March"]).await.stderr, &["such as 2026-03"]);
    project.node.stop().await;
}
