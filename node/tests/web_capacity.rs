//! The pages of the queue and of usage.

use serde_json::json;

use crate::project_support::{Project, assert_has};

const MATRIX: &str = "on: push
jobs:
  test:
    runs-on: linux
    strategy: {fail-fast: false, matrix: {part: [1, 2, 3, 4]}}
    steps:
      - run: while test -e $SHARED/hold; do sleep 0.1; done; ! test -e $SHARED/fail-${{ matrix.part }}
";

#[tokio::test(flavor = "multi_thread")]
async fn queue_has_one_row_and_an_estimate_for_a_run_and_usage_has_its_failure_rate() {
    let project = Project::start(MATRIX).await;
    assert!(!project.page("/cluster").await.contains("Last hour"), "a new cluster has no empty charts");
    project.push("note", "1").await;
    for file in ["hold", "fail-2"] {
        std::fs::write(project.dir.path().join(file), "").unwrap();
    }
    let push = json!({ "ref": "refs/heads/main", "after": project.git.commit("note", "2").unwrap() });
    let run = project
        .node
        .runs_of(&project.node.event("push", "second", &push).await.1["delivery"])
        .await
        .remove(0);
    project.node.get_until("/v1/queue", "two jobs behind two others", |queue| queue["queued"] == 2).await;
    let page = project.page("/queue").await;
    assert_has(&page, &["2 jobs, from position 1", "Its next job should start", "Run next"]);
    assert_eq!(page.matches("queued-run").count(), 1);

    std::fs::remove_file(project.dir.path().join("hold")).unwrap();
    project.finished(&run).await;
    let today = &common::text::rfc3339(api::now().0)[.."2026-03-31".len()];
    let daily = ["Failure rate by day", "12.5 % of all attempts", "Waiting by hour"];
    assert_has(&project.page("/usage").await, &daily);
    assert_has(&project.page(&format!("/usage?month={}", &today[..7])).await, &daily);
    assert_has(&project.page(&format!("/usage?month={}", &today[..4])).await, &["Failure rate by month"]);
    assert_eq!(project.page("/").await.matches(&format!("href=\"/runs/{run}\"")).count(), 1);
    project.node.stop().await;
}
