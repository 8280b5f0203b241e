//! Runs that start each other are stopped.

use domain::MAX_CHAIN_LENGTH;
use serde_json::{Value, json};

use crate::project_support::{Project, assert_has, id};

#[tokio::test(flavor = "multi_thread")]
async fn chain_of_runs_with_a_stored_token_waits_for_an_approval() {
    let workflow =
        "on: push\njobs: { push: { runs-on: linux, steps: [run: 'test ${{ secrets.PUSH_TOKEN }}'] } }";
    let project = Project::start(workflow).await;
    assert!(
        project
            .node
            .put("/v1/repos/demo/secrets/PUSH_TOKEN", json!({ "value": "a-stored-token" }))
            .await
            .0
            .is_success()
    );
    for number in 0..MAX_CHAIN_LENGTH {
        assert_eq!(project.push("count", &number.to_string()).await["outcome"], "succeeded");
    }
    let commit = project.git.commit("count", "one more").unwrap();
    project.node.event("push", &commit, &json!({ "ref": "refs/heads/main", "after": commit })).await;
    let held = project.node.run_until(|run| run["commit"] == commit).await;
    assert_eq!(held["jobs"][0]["state"], "held");
    assert_has(&project.page(&format!("/runs/{}", id(&held))).await, &["in a row"]);

    assert!(project.node.post(&format!("/v1/runs/{}/approve", id(&held)), Value::Null).await.0.is_success());
    project.finished(id(&held)).await;
    assert_eq!(project.push("count", "after the approval").await["outcome"], "succeeded");
    project.node.stop().await;
}
